#!/usr/bin/env python3
"""Measures the adoption of many uploads, beside `cp -a` of the same files. It needs root.

usage: adoption.py PONTOON [FILES]

adopt   `pontoon volume adopt` of 200,000 files of 2 kB in 400 folders, until the app is up again
pause   the longest time that a request to the app takes meanwhile

The peer is `cp -a` followed by `sync`, since an adoption ends with its copy on the disk. `cp -a` alone is printed, too.
"""

import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from testbed.apps.cluster import Cluster, start_cluster
from testbed.differential.commands import Failure, run

FILES = 200_000
DEPLOY_SECONDS = 600
FILL = """
import os, sys
for number in range(int(sys.argv[1])):
    os.makedirs(f"uploads/{number % 400}", exist_ok=True)
    with open(f"uploads/{number % 400}/{number}.jpg", "wb") as file:
        file.write(os.urandom(2000))
"""
SERVER = """
import http.server, os
http.server.test(http.server.SimpleHTTPRequestHandler, port=int(os.environ["PORT"]))
"""


def longest_request(cluster: Cluster, is_done: Event) -> float:
    longest = 0.0
    while not is_done.wait(0.1):
        began = time.monotonic()
        run("curl", "--silent", "--fail", "--insecure", f"https://album.localhost:{cluster.tls_port}/main.py")
        longest = max(longest, time.monotonic() - began)
    return longest


def copy_seconds(cluster: Cluster, files: int) -> tuple[float, float]:
    """Without and with `sync`."""
    run(sys.executable, "-c", FILL, str(files), folder=cluster.work)
    os.sync()
    began = time.monotonic()
    run("cp", "-a", "uploads", "copy", folder=cluster.work)
    copied = time.monotonic() - began
    os.sync()
    return copied, time.monotonic() - began


def measure(cluster: Cluster, files: int) -> None:
    source = cluster.work / "album"
    source.mkdir()
    (source / "main.py").write_text(SERVER)
    (source / "fill.py").write_text(FILL)
    (source / "Procfile").write_text("web: python3 main.py\n")
    cluster.call("app", "create", "album")
    cluster.call_into(cluster.logs / "deploy.log", "deploy", source, "--app=album", seconds=DEPLOY_SECONDS)
    cluster.call("exec", "--app=album", f"python3 fill.py {files}")
    copied, synced = copy_seconds(cluster, files)
    is_done = Event()
    with ThreadPoolExecutor() as pool:
        pause, began = pool.submit(longest_request, cluster, is_done), time.monotonic()
        try:
            cluster.call("volume", "adopt", "--app=album")
        finally:
            is_done.set()
        adopted = time.monotonic() - began
    kept = int(cluster.call("exec", "--app=album", "find uploads -type f | wc -l"))
    if kept != files:
        raise Failure(f"the volume has {kept} of {files} files")
    print(f"FIGURE adopt {adopted:.2f} s peer cp {synced:.2f} ratio {adopted / synced:.2f}")
    print(f"FIGURE cp_without_sync {copied:.2f} s")
    print(f"FIGURE pause {pause.result():.2f} s")
    # Docker is still deleting the old container's files, and would refuse the cluster's clean-up.
    deadline = time.monotonic() + DEPLOY_SECONDS
    while run("docker", "ps", "--all", "--quiet", "--filter=status=removing").strip() and time.monotonic() < deadline:
        time.sleep(1)


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as logs, start_cluster(Path(sys.argv[1]).resolve(), Path(logs, "ours")) as ours:
        measure(ours, int(sys.argv[2]) if len(sys.argv) == 3 else FILES)
