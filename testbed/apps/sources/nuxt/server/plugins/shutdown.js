import { close } from "../utils/notes.js";

export default defineNitroPlugin((nitro) => nitro.hooks.hook("close", close));
