import { serve, sleep, sql } from "bun";
import page from "./index.html";

await sql`create table if not exists notes (text text)`;

const server = serve({
  routes: {
    "/": page,
    "/notes": {
      GET: async () => Response.json(await sql`select text from notes`),
      async POST(request) {
        await sql`insert into notes values (${(await request.formData()).get("text")})`;
        return Response.redirect("/notes", 303);
      },
    },
    async "/slow"() {
      console.log("slow request began");
      await sleep(3000);
      return new Response("done");
    },
  },
});

process.once("SIGTERM", async () => {
  await Promise.all([server.stop(), sleep(1000)]);
  await sql.close();
  console.log("cleanup finished");
});
