import express from "express";
import { add, close, list, slow } from "./notes.js";

const app = express();
app.use(express.static(`${import.meta.dirname}/public`), express.urlencoded());
app.get("/", async (request, response) => {
  response.send(`<link rel="stylesheet" href="/style.css"><h1>edition-1</h1>
    <form method="post"><input name="text"></form>${await list()}`);
});
app.post("/", async (request, response) => {
  await add(request.body.text);
  response.redirect(303, "/");
});
app.get("/slow", async (request, response) => response.send(await slow()));

const server = app.listen(process.env.PORT ?? 3000);
process.once("SIGTERM", () => server.close(close));
