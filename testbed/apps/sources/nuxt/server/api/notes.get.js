export default defineEventHandler(async () => ({ notes: await list() }));
