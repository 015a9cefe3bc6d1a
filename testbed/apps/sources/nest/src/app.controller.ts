import { Body, Controller, Get, Post, Redirect } from "@nestjs/common";
import { add, close, list, slow } from "./notes.js";

@Controller()
export class AppController {
  @Get()
  async page() {
    return `<link rel="stylesheet" href="/style.css"><h1>edition-1</h1>
      <form method="post"><input name="text"></form>${await list()}`;
  }

  @Post()
  @Redirect("/", 303)
  async save(@Body("text") text: string) {
    await add(text);
  }

  @Get("slow")
  slow() {
    return slow();
  }

  onApplicationShutdown() {
    return close();
  }
}
