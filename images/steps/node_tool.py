"""The work on trees of files that front-end.sh and release.sh need."""

from __future__ import annotations

import hashlib
import os
import re
import sys
from pathlib import Path

import node_modules
import workspace
from workspace import PROJECT, Installed, is_cache, is_own, stamp, walk

# The files and variables that decide what is installed. Prisma generates its client then.
INSTALL_FILES = re.compile(
    r"/(package(-lock)?\.json|npm-shrinkwrap\.json|yarn\.lock|pnpm-(lock|workspace)\.yaml|bun\.lockb?|bunfig\.toml"
    r"|\.(npmrc|yarnrc|pnpmfile|puppeteerrc)[^/]*|[^/]*\.(patch|prisma))$"
)
INSTALL_VARIABLES = re.compile(r"(NPM|YARN|PNPM|BUN|PRISMA|PUPPETEER|PLAYWRIGHT|SHARP)_|PONTOON_INSTALL", re.IGNORECASE)
# Shorter values, such as `production`, occur in code by chance.
SHORTEST_VALUE = 11
# Bundlers copy packages into large chunks, which stay the same while the app's own code changes. Those for browsers
# keep their dates, which a layer would not.
SERVER_CHUNK = re.compile(r"/server/(vendor-)?chunks/.*\.(m?js|map)$")
LARGE_BYTES = 32 << 10


def print_inputs() -> None:
    for entry in walk(PROJECT, is_own):
        if INSTALL_FILES.search(entry.path) and entry.is_file():
            print(ascii(entry.path), hashlib.sha256(Path(entry.path).read_bytes()).hexdigest())
    print(ascii(sorted(item for item in os.environ.items() if INSTALL_VARIABLES.match(item[0]))))


def left_out(installed: Installed, note: Path) -> set[str]:
    """The folders of the packages that do not ship."""
    shipped = os.environ.get("PONTOON_SHIPPED", "all")
    if shipped != "production":
        return {*installed.roots, f"{PROJECT}/node_modules"} if shipped == "none" else set()
    projects = {os.path.dirname(entry.path) for entry in walk(PROJECT, is_own) if entry.name == "package.json"}
    words, needed = (os.environ.get(name, "").split() for name in ("PONTOON_RUNS", "PONTOON_NEEDS"))
    unused, tool = node_modules.only_for_development(projects, set(words), needed)
    if tool:
        note.write_text(f"keeping the development packages, since a command of the app runs {tool}")
    elif unused:
        note.write_text("leaving out the development packages; if the app needs one, write prune = false under [build]")
    return {folder for folder in unused if "/node_modules/" in folder}


def built_in_variables(files: list[str], started: int) -> set[str]:
    """Those whose values are in a script or a page that the build has written."""
    values = {name: os.environ.get(name, "") for name in os.environ.get("PONTOON_VARIABLES", "").split()}
    wanted = {name: os.fsencode(value) for name, value in values.items() if len(value) >= SHORTEST_VALUE}
    found: set[str] = set()
    for path in map(Path, files if wanted else []):
        if path.suffix in (".js", ".mjs", ".cjs", ".html") and path.is_file() and path.stat().st_mtime_ns > started:
            text = path.read_bytes()
            found.update(name for name, value in wanted.items() if value in text)
    return found


def write_list(file: Path, paths: list[str]) -> None:
    """For tar. Docker gives a folder to root if a layer has something in it, and not the folder itself."""
    top, listed = os.getcwd(), set(paths)
    listed |= workspace.with_parents(set(map(os.path.dirname, paths)) - listed)
    inside = sorted(path[len(top) + 1 :] for path in listed if path.startswith(f"{top}/"))
    file.write_bytes(b"".join(os.fsencode(path) + b"\0" for path in inside))


def write_layer(file: Path, paths: list[str], content: bytes) -> None:
    write_list(file, paths)
    file.with_suffix(".key").write_text(hashlib.sha256(file.read_bytes() + content).hexdigest()[:32])


def lasting_chunks(files: list[str]) -> dict[str, str]:
    """The large chunks that all builds with these packages have had, with their digests."""
    large = (path for path in files if SERVER_CHUNK.search(path) and os.lstat(path).st_size >= LARGE_BYTES)
    chunks = {path: hashlib.sha256(Path(path).read_bytes()).hexdigest() for path in sorted(large)}
    record = workspace.RECORD.with_name("chunks")
    earlier = set(record.read_text().split()) if record.exists() else set()
    # If none has lasted, this build is the new beginning.
    chunks = {path: digest for path, digest in chunks.items() if digest in earlier} or chunks
    if record.parent.exists():
        record.write_text(" ".join(chunks.values()))
    return chunks


def select(lists: Path, started: int) -> None:
    """Lists the files below the working directory that ship: packages as installed, large chunks, and the rest."""
    top, installed = os.getcwd(), Installed.read()
    unused = left_out(installed, lists / "note") if top == workspace.APP else set()
    packages: list[str] = []
    files: list[str] = []
    for entry in walk(top, lambda path: path not in unused and not is_cache(path)):
        path, now = entry.path, stamp(entry)
        if path in unused or (not now and is_cache(path)):
            continue
        if installed.stamps.get(path) != now or workspace.GENERATED.search(path):
            files.append(path)
        elif not entry.is_symlink() or unused.isdisjoint(workspace.with_parents({os.path.realpath(path)})):
            packages.append(path)
    chunks = lasting_chunks(files)
    write_layer(lists / "packages", packages, installed.id.encode())
    write_layer(lists / "chunks", list(chunks), "".join(chunks.values()).encode())
    write_list(lists / "files", list(set(files) - set(chunks)))
    print(*sorted(built_in_variables(files, started)))


def main(command: str, *arguments: str) -> None:
    if command == "take-source":
        workspace.take_source(*arguments)
    elif command == "inputs":
        print_inputs()
    elif command == "reuse":
        sys.exit(0 if workspace.reuse(*arguments) else 1)
    elif command == "is-complete":
        sys.exit(0 if workspace.is_complete(*arguments) else 1)
    elif command == "clear":
        workspace.clear()
    elif command == "restore-caches":
        workspace.restore_caches()
    elif command == "record":
        workspace.record(*arguments)
    elif command == "select":
        select(Path(arguments[0]), os.stat(arguments[1]).st_mtime_ns)
    else:
        sys.exit(f"unknown command {command}")


if __name__ == "__main__":
    main(*sys.argv[1:])
