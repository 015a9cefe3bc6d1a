import { slow } from "$lib/server/notes.js";

export const GET = async () => new Response(await slow());
