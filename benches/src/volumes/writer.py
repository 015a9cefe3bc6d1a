"""The app of the bench `volumes`, and the changes that the bench makes to its data.

usage: writer.py FOLDER sqlite|files serve|fill|change|scatter [SCALE]
"""

import os
import random
import sqlite3
import sys
import time
from collections.abc import Callable
from pathlib import Path

FOLDER, KIND, STEP = Path(sys.argv[1]), sys.argv[2], sys.argv[3]
SCALE = float(sys.argv[4]) if len(sys.argv) > 4 else 1
ROWS, FILES = int(500_000 * SCALE), int(200_000 * SCALE)
INSERT = "INSERT INTO t SELECT randomblob(4000) FROM (WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT ?) SELECT * FROM n)"


def connect() -> sqlite3.Connection:
    db = sqlite3.connect(FOLDER / "app.db", isolation_level=None, timeout=60)
    db.execute("PRAGMA synchronous = NORMAL")
    return db


def write_file(number: int) -> None:
    folder = FOLDER / f"{number // 200}"
    folder.mkdir(exist_ok=True)
    (folder / str(number)).write_bytes(os.urandom(2000))


def serve(write: Callable[[], object]) -> None:
    """Appends each gap above 30 ms between two writes to a file."""
    last = time.monotonic()
    while True:
        write()
        time.sleep(0.01)
        gap, last = time.monotonic() - last, time.monotonic()
        if gap > 0.03:
            with open("/tmp/gaps", "a") as gaps:
                print(gap, file=gaps)


if STEP == "serve":
    while not (FOLDER / "go").exists():
        time.sleep(0.1)
    if KIND == "sqlite":
        app = connect()
        serve(lambda: app.execute("INSERT INTO log VALUES (1)"))
    serve(lambda: (FOLDER / f"live-{random.randrange(50)}").write_bytes(os.urandom(100)))
elif KIND == "files":
    for number in range(FILES) if STEP == "fill" else random.sample(range(FILES), FILES // 100):
        write_file(number)
elif STEP == "fill":
    connect().executescript(f"CREATE TABLE t (b); CREATE TABLE log (n); {INSERT.replace('?', str(ROWS))}; PRAGMA journal_mode = WAL")
else:
    database = connect()
    if STEP == "change":
        database.execute(INSERT, (ROWS // 100,))
    else:
        database.execute("UPDATE t SET b = randomblob(4000) WHERE rowid % 100 = 0")
    database.execute("PRAGMA wal_checkpoint(TRUNCATE)")
