import { setTimeout } from "node:timers/promises";
import pg from "pg";

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, allowExitOnIdle: true });
let table;

async function query(sql, values) {
  await (table ??= pool.query("create table if not exists notes (text text)"));
  return (await pool.query(sql, values)).rows;
}

export const add = (text) => query("insert into notes values ($1)", [text]);
export const list = async () => (await query("select text from notes")).map((row) => row.text).join(" ");

export async function slow() {
  console.log("slow request began");
  await setTimeout(3000);
  return "done";
}

// Takes long enough for a second signal to end the process first.
export async function close() {
  await setTimeout(1000);
  await pool.end();
  console.log("cleanup finished");
}
