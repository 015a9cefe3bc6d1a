import { redirect } from "@sveltejs/kit";
import { add, close, list } from "$lib/server/notes.js";

process.once("sveltekit:shutdown", close);

export const load = async () => ({ notes: await list() });

export const actions = {
  async default({ request, url }) {
    await add((await request.formData()).get("text"));
    redirect(303, new URL("/", url));
  },
};
