import os

from celery import Celery

app = Celery("tasks", broker=os.environ["BROKER"], backend="rpc://")


@app.task
def add(first: int, second: int) -> int:
    return first + second
