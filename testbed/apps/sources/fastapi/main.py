import os
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

import psycopg
from fastapi import FastAPI, Form, Request
from fastapi.responses import HTMLResponse, PlainTextResponse, RedirectResponse
from fastapi.staticfiles import StaticFiles

database = psycopg.connect(os.environ["DATABASE_URL"], autocommit=True)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    database.execute("create table if not exists notes (text text)")
    yield
    database.close()
    print("cleanup finished")


app = FastAPI(lifespan=lifespan)
app.mount("/static", StaticFiles(directory="static"), name="static")


@app.get("/", response_class=HTMLResponse)
def page(request: Request) -> str:
    notes = database.execute("select text from notes").fetchall()
    return f"""<link rel="stylesheet" href="{request.url_for("static", path="style.css")}"><h1>edition-1</h1>
        <form method="post"><input name="text"></form>{notes}"""


@app.post("/")
def save(request: Request, text: Annotated[str, Form()]) -> RedirectResponse:
    database.execute("insert into notes values (%s)", [text])
    return RedirectResponse(request.url_for("page"), 303)


@app.get("/slow", response_class=PlainTextResponse)
def slow() -> str:
    print("slow request began")
    time.sleep(3)
    return "done"
