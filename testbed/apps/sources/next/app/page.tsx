import Image from "next/image";
import { connection } from "next/server";
import { Suspense } from "react";
import { save } from "./actions";
import { Counter } from "./counter";
import { list } from "./notes";

async function Notes() {
  await connection();
  return <p>{await list()}</p>;
}

export default function Page() {
  return (
    <main className="p-8">
      <Image src="/next.svg" alt="" width={100} height={20} />
      <Counter />
      <form action={save}>
        <input name="text" />
      </form>
      <Suspense>
        <Notes />
      </Suspense>
    </main>
  );
}
