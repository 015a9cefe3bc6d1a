#!/usr/bin/env python3
"""Measures what findings cost, beside a version without them. Both need the same build profile. It needs root.

usage: findings.py PONTOON PONTOON_1_0

restart         `pontoon restart` of a site with 20 images; the median of nine
idle_cpu        of `pontoon dev` with six such servos, over a minute
idle_memory     its anonymous memory after that
wrong_address   from a listen on the wrong address until `pontoon deploy` names it
"""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from testbed.apps.cluster import Cluster, start_cluster
from testbed.differential.commands import Failure, run

RESTARTS = 9
SETTLE_SECONDS = 30
IDLE_SECONDS = 60
DEPLOY_SECONDS = 600
UNITS = {"restart": "s", "idle_cpu": "%", "idle_memory": "MB"}
WRONG_SERVER = """
import socket, time
server = socket.create_server(("127.0.0.1", 3000))
print("listening since", time.time(), flush=True)
time.sleep(8)
"""


def create(cluster: Cluster, app: str, files: dict[str, str]) -> Path:
    folder = cluster.work / app
    folder.mkdir()
    for name, text in files.items():
        (folder / name).write_text(text)
    cluster.call("app", "create", app)
    return folder


def restart_seconds(cluster: Cluster) -> float:
    time.sleep(1)
    began = time.monotonic()
    cluster.call("restart", "--app=site")
    return time.monotonic() - began


def cpu_seconds(process: Path) -> float:
    """With the programs that it has called."""
    fields = (process / "stat").read_text().rpartition(")")[2].split()
    return sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")


def costs(cluster: Cluster) -> dict[str, float]:
    images = {f"{number}.svg": "<svg/>" for number in range(20)}
    folder = create(cluster, "site", images | {"index.html": "".join(f"<img src={name}>" for name in images)})
    cluster.call_into(cluster.logs / "deploy.log", "deploy", folder, "--app=site", seconds=DEPLOY_SECONDS)
    restart = median(restart_seconds(cluster) for _ in range(RESTARTS))
    cluster.call("scale", "6", "--app=site")
    time.sleep(SETTLE_SECONDS)
    process = Path("/proc", run("pgrep", "--oldest", "--full", f"^{cluster.program} dev").strip())
    before = cpu_seconds(process)
    time.sleep(IDLE_SECONDS)
    cpu = (cpu_seconds(process) - before) / IDLE_SECONDS * 100
    kilobytes = (process / "status").read_text().partition("RssAnon:")[2].split()[0]
    return {"restart": restart, "idle_cpu": cpu, "idle_memory": int(kilobytes) / 1000}


def wrong_address_seconds(cluster: Cluster) -> float:
    folder = create(cluster, "wrong", {"main.py": WRONG_SERVER})
    words = ["timeout", str(DEPLOY_SECONDS), cluster.program, "deploy", folder, "--app=wrong"]
    with subprocess.Popen(words, env=cluster.environment, stderr=subprocess.PIPE, text=True) as deploy:
        lines = [(time.time(), line) for line in deploy.stderr or []]
    named = [at for at, line in lines if "finding wrong_address" in line]
    listening = [float(line.split()[-1]) for _, line in lines if "listening since" in line]
    if not named or not listening:
        raise Failure("".join(line for _, line in lines))
    return named[0] - listening[0]


def main(ours: Path, former: Path) -> None:
    with tempfile.TemporaryDirectory() as logs:
        with start_cluster(former, Path(logs, "former")) as cluster:
            peer = costs(cluster)
        with start_cluster(ours, Path(logs, "ours")) as cluster:
            for name, value in costs(cluster).items():
                beside = f"peer 1.0 {peer[name]:.2f} ratio {value / peer[name]:.2f}"
                print(f"FIGURE {name} {value:.2f} {UNITS[name]} {beside}")
            print(f"FIGURE wrong_address {wrong_address_seconds(cluster):.2f} s")


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(Path(sys.argv[1]), Path(sys.argv[2]))
