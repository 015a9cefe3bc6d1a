import { slow } from "../notes.js";

export const GET = async () => new Response(await slow());
