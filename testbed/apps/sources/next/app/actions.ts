"use server";

import { redirect } from "next/navigation";
import { add } from "./notes";

export async function save(form: FormData) {
  await add(form.get("text"));
  redirect("/");
}
