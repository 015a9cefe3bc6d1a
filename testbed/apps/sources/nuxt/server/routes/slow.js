export default defineEventHandler(() => slow());
