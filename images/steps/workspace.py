"""/app as a working copy: installed packages and caches stay from one build to the next, and nothing else does."""

from __future__ import annotations

import json
import os
import re
import stat
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

APP = "/app"
PROJECT = os.path.normpath(f"{APP}/{os.environ.get('PONTOON_PACKAGES', '.')}")
RECORD = Path(f"{PROJECT}/node_modules/.cache/pontoon/installed.json")
# Tools keep these among the packages. Puppeteer's and Playwright's are browsers, which the app runs.
AMONG_PACKAGES = r"node_modules/\.(cache/(?!.*(puppeteer|playwright))[^/]+|vite|vite-temp|astro)"
CACHE = re.compile(f"/({'|'.join([AMONG_PACKAGES, *map(re.escape, os.environ.get('PONTOON_CACHES', '').split())])})$")
# What a build writes anew without changing any package.
GENERATED = re.compile(r"/node_modules/\.(prisma|nitro|package-lock\.json|yarn-|modules\.yaml|pnpm-workspace-state)")
OF_MANAGER = re.compile(r"/(\.yarn/.*|\.yarnrc\.yml|[^/]*\.lockb?|package(-lock)?\.json|pnpm-[a-z]*\.yaml)$")
MOST_CACHE_BYTES = 2 << 30
# Where the caches among the packages are during an installation, which begins without node_modules.
WAITING_CACHES = f"{APP}/.pontoon-caches"


@dataclass
class Installed:
    """What the package manager has left."""

    # No other installation has it.
    id: str
    # A hash of all that has decided it.
    key: str
    # The outermost folders named node_modules.
    roots: list[str]
    # By path, as `stamp` says.
    stamps: dict[str, str]
    # Files of the project that scripts have written meanwhile.
    written: list[str]

    @staticmethod
    def read() -> Installed:
        try:
            return Installed(**json.loads(RECORD.read_bytes()))
        except (OSError, ValueError, TypeError):
            return Installed("", "", [], {}, [])


def walk(top: str, enters: Callable[[str], bool]) -> Iterator[os.DirEntry[str]]:
    """Each folder comes before its content."""
    waiting = [top]
    while waiting:
        for entry in sorted(os.scandir(waiting.pop()), key=lambda entry: entry.name):
            yield entry
            if entry.is_dir(follow_symlinks=False) and enters(entry.path):
                waiting.append(entry.path)


def is_cache(path: str) -> bool:
    return CACHE.search(path) is not None


def is_own(folder: str) -> bool:
    """Whether it may hold files of the project."""
    return not folder.endswith(("/node_modules", "/.venv")) and not is_cache(folder)


def stamp(entry: os.DirEntry[str]) -> str:
    """Empty for a folder."""
    found = entry.stat(follow_symlinks=False)
    return "" if stat.S_ISDIR(found.st_mode) else f"{found.st_size} {found.st_mtime_ns} {found.st_mode}"


def stamps_below(roots: list[str]) -> dict[str, str]:
    stamps = dict.fromkeys(filter(os.path.isdir, roots), "")
    for root in list(stamps):
        stamps.update((entry.path, stamp(entry)) for entry in walk(root, lambda path: not is_cache(path)))
    return {path: found for path, found in stamps.items() if not is_cache(path)}


def remove(paths: list[str]) -> None:
    """Also what a tool has write-protected."""
    script = 'rm -rf "$@" 2>/dev/null || { chmod -Rf u+rwX "$@"; rm -rf "$@"; }'
    subprocess.run(["xargs", "-0r", "sh", "-c", script, "sh"], input=os.fsencode("\0".join(paths)), check=True)


def with_parents(paths: set[str]) -> set[str]:
    return paths | {str(parent) for path in paths for parent in Path(path).parents}


def take_source(source: str) -> None:
    roots = Installed.read().roots if "PONTOON_INSTALL" in os.environ else []
    # Those that came with the source are another machine's.
    remove([source + root[len(APP) :] for root in roots])
    caches = [entry.path for entry in walk(APP, is_own) if entry.is_dir(follow_symlinks=False) and is_cache(entry.path)]
    inner = (f"{root}/.{name}" for root in roots for name in ("cache", "vite", "astro"))
    measured = caches + list(filter(os.path.isdir, inner))
    cached = [entry for one in measured for entry in walk(one, lambda _: True)]
    size = sum(entry.stat(follow_symlinks=False).st_size for entry in cached)
    kept = set(roots + caches) if size <= MOST_CACHE_BYTES else set()
    # With these, TypeScript would not write again what the last build has written.
    remove([entry.path for entry in cached if "tsbuildinfo" in entry.name])
    staying = with_parents(kept)
    passed = staying - kept
    remove([entry.path for entry in walk(APP, lambda path: path in passed) if entry.path not in staying])
    # With new dates, as after `git clone`: caches take a file with its old date for unchanged.
    subprocess.run(["cp", "-dRT", "--remove-destination", "--preserve=mode", source, APP], check=True)


def package_roots() -> list[str]:
    folders = (entry for entry in walk(PROJECT, is_own) if entry.is_dir(follow_symlinks=False))
    found = (entry.path for entry in folders if entry.name == "node_modules")
    return [root for root in found if os.path.exists(f"{root}/../package.json")]


def clear() -> None:
    """Removes the packages. Their caches wait for `restore_caches`: each tool knows when its own is out of date."""
    roots = Installed.read().roots
    folders = [folder for root in roots for folder in (root, f"{root}/.cache") if os.path.isdir(folder)]
    for cache in [entry.path for folder in folders for entry in os.scandir(folder)]:
        if is_cache(cache) and cache != str(RECORD.parent):
            waiting = Path(WAITING_CACHES, os.path.relpath(cache, APP))
            waiting.parent.mkdir(parents=True, exist_ok=True)
            os.rename(cache, waiting)
    remove([*roots, f"{PROJECT}/node_modules"])


def restore_caches() -> None:
    """What the installation has written in their place stays."""
    if not os.path.isdir(WAITING_CACHES):
        return
    for waiting in [entry.path for entry in walk(WAITING_CACHES, lambda path: not is_cache(path))]:
        cache = Path(APP, os.path.relpath(waiting, WAITING_CACHES))
        if is_cache(waiting) and not os.path.lexists(cache):
            cache.parent.mkdir(parents=True, exist_ok=True)
            os.rename(waiting, cache)
    remove([WAITING_CACHES])


def written_since(marker: str) -> list[str]:
    began = os.stat(marker).st_ctime_ns
    files = (entry for entry in walk(APP, is_own) if not entry.is_dir() and not OF_MANAGER.search(entry.path))
    return [entry.path for entry in files if entry.stat(follow_symlinks=False).st_ctime_ns > began]


def record(key: str, marker: str) -> None:
    RECORD.parent.mkdir(parents=True, exist_ok=True)
    roots = package_roots()
    installed = Installed(os.urandom(16).hex(), key, roots, stamps_below(roots), written_since(marker))
    RECORD.write_text(json.dumps(vars(installed)))


def is_complete(marker: str) -> bool:
    """False if the script of a package has written into the project, which only an installation does again."""
    written = set(Installed.read().written)
    return not written or written <= set(written_since(marker))


def reuse(key: str) -> bool:
    """Whether the packages are still as they were installed. It removes what a build has added to them."""
    installed = Installed.read()
    if installed.key != key:
        return False
    now = stamps_below(installed.roots)
    if any(now.get(path) != before and not GENERATED.search(path) for path, before in installed.stamps.items()):
        return False
    remove([path for path in now if path not in installed.stamps and not path.endswith("/node_modules/.cache")])
    return True
