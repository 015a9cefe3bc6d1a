import { slow } from "./.server/notes.js";

export const loader = async () => new Response(await slow());
