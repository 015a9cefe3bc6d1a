import { setTimeout } from "node:timers/promises";
import knex from "knex";
import settings from "./knexfile.js";

const database = knex(settings);
let stopping = false;
process.once("SIGTERM", () => (stopping = true));

while (!stopping) {
  await database("notes").where({ processed: false }).update({ processed: true });
  await setTimeout(1000);
}
await database.destroy();
console.log("cleanup finished");
