import { Form, redirect } from "react-router";
import { add, list } from "./.server/notes.js";

export const loader = async () => ({ notes: await list() });

export async function action({ request }) {
  await add((await request.formData()).get("text"));
  return redirect("/");
}

export default function Home({ loaderData }) {
  return (
    <Form method="post">
      <h1>edition-1</h1>
      <input name="text" />
      <p>{loaderData.notes}</p>
    </Form>
  );
}
