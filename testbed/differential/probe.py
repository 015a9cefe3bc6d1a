"""Runs inside a container, and prints what a program there sees as one JSON object.

usage: python3 - container|process REQUEST <probe.py
"""

import hashlib
import json
import os
import re
import socket
import stat
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

Facts = Iterator[tuple[str, str]]

# Docker's, and Pontoon's.
INITS = ("/sbin/docker-init", "/.pontoon/init")
STATUS = ["Uid", "Gid", "Groups", "Umask", "CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb", "NoNewPrivs", "Seccomp"]
# The files of cgroup v1, then those of v2.
CGROUP = {
    "memory": ("memory/memory.limit_in_bytes", "memory.max"),
    "swap": ("memory/memory.memsw.limit_in_bytes", "memory.swap.max"),
    "cpu": ("cpu/cpu.cfs_quota_us", "cpu.max"),
    "pids": ("pids/pids.max", "pids.max"),
}
# Longer files are compared by their hash.
SHOWN_BYTES = 200
# Docker's DNS does not answer at all for a name that neither it nor its upstream server knows.
DNS_SECONDS = 3
# Mounts whose files are the kernel's or the platform's own.
SYSTEM_MOUNTS = r"/|/(proc|sys|dev|\.pontoon)(/.*)?|/etc/(hosts|hostname|resolv\.conf)|.*/docker-init"


def words(path: str) -> list[str]:
    return Path(path).read_bytes().decode(errors="replace").rstrip("\0").split("\0")


def status(pid: str) -> dict[str, str]:
    lines = (line.partition(":") for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return {name: " ".join(value.split()) for name, _, value in lines}


def or_error(read: Callable[[], str]) -> str:
    try:
        return read()
    except OSError as error:
        return f"({error.strerror})"


def main_pid() -> str:
    """The process of the service's command: PID 1, or the first child of an init."""
    if words("/proc/1/cmdline")[0] not in INITS:
        return "1"
    return min(Path("/proc/1/task/1/children").read_text().split(), key=int)


def process() -> Facts:
    """What only its own user may read."""
    pid = main_pid()
    yield "working directory", os.readlink(f"/proc/{pid}/cwd")
    yield "standard input", re.sub(r":\[\d+\]", "", os.readlink(f"/proc/{pid}/fd/0"))
    yield from variables("variable", f"/proc/{pid}/environ")


def variables(kind: str, path: str) -> Facts:
    # A server that sets its title overwrites these, and leaves pieces without a name.
    for name, is_variable, value in (entry.partition("=") for entry in words(path)):
        if is_variable:
            yield f"{kind} {name}", value


def identity() -> Facts:
    pid = main_pid()
    yield "PID 1", "the command" if pid == "1" else "an init"
    yield "command line", json.dumps([word.rstrip() for word in words(f"/proc/{pid}/cmdline")])
    yield "host name", socket.gethostname()
    yield "user of exec", f"{os.getuid()}:{os.getgid()} {sorted(os.getgroups())}"
    yield "OOM score adjustment", Path(f"/proc/{pid}/oom_score_adj").read_text().strip()
    yield from variables("exec variable", "/proc/self/environ")
    yield from ((f"process {name}", value) for name, value in status(pid).items() if name in STATUS)
    for line in Path(f"/proc/{pid}/limits").read_text().splitlines()[1:]:
        name, soft, hard = re.split(r"\s{2,}", line)[:3]
        yield f"ulimit {name.removeprefix('Max ')}", f"{soft} {hard}"
    for name, candidates in CGROUP.items():
        for path in filter(Path.exists, (Path("/sys/fs/cgroup", candidate) for candidate in candidates)):
            yield f"cgroup {name}", path.read_text().strip()


def mounts(unstable: list[str]) -> Facts:
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        ours, of_file_system = line.split(" - ")
        (root, target, options), (kind, *_, shared_options) = ours.split()[3:6], of_file_system.split()
        yield f"mount {target}", ",".join(sorted({"ro", "rw", "noexec"} & set(options.split(","))))
        if kind == "tmpfs" and root == "/":
            yield f"tmpfs {target}", f"{options} {shared_options}"
        if not re.fullmatch(SYSTEM_MOUNTS, target):
            yield from files(Path(target), with_content=target not in unstable)


def files(path: Path, with_content: bool = True) -> Facts:
    def describe() -> str:
        about = path.lstat()
        return f"{stat.filemode(about.st_mode)} {about.st_uid}:{about.st_gid}"

    def content() -> str:
        data = path.read_bytes()
        return repr(data)[1:] if len(data) <= SHOWN_BYTES else hashlib.sha256(data).hexdigest()

    yield f"file {path}", or_error(describe)
    if with_content and os.path.isfile(path):
        yield f"content {path}", or_error(content)
    elif with_content and os.path.isdir(path) and os.access(path, os.R_OK):
        for inner in path.iterdir():
            yield from files(inner)


def names(wanted: list[str], owners: dict[str, str]) -> Facts:
    """Says which services answer to a name, since addresses are different each time."""

    def resolve(name: str) -> str:
        try:
            return " ".join(sorted(owners.get(address, address) for address in set(socket.gethostbyname_ex(name)[2])))
        except OSError:
            return "unknown"

    os.environ["RES_OPTIONS"] = f"timeout:{DNS_SECONDS} attempts:1"
    labels = [f"name {name}" for name in wanted] + ["its own host name"]
    with ThreadPoolExecutor(len(labels)) as threads:
        yield from zip(labels, threads.map(resolve, [*wanted, socket.gethostname()]), strict=True)


def container(request: dict[str, Any]) -> Facts:
    yield from identity()
    yield from mounts(request["unstable"])
    yield from names(request["names"], request["owners"])
    for path in request["files"]:
        yield from files(Path(path))


if __name__ == "__main__":
    print(json.dumps(dict(process() if sys.argv[1] == "process" else container(json.loads(sys.argv[2])))))
