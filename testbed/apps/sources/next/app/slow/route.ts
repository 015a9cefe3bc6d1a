import { connection } from "next/server";
import { slow } from "../notes";

export async function GET() {
  await connection();
  return new Response(await slow());
}
