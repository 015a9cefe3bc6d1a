import node from "@astrojs/node";
import { defineConfig } from "astro/config";

export default defineConfig({
  output: "server",
  adapter: node({ mode: "standalone" }),
  // Our script is so small that it would become part of the page.
  vite: { build: { assetsInlineLimit: 0 } },
});
