"""Validates the repository's configuration files, and some wrong ones, against `pontoon schema`.

usage: schemas.py PONTOON
"""

import json
import re
import subprocess
import sys
import tomllib
from pathlib import Path

from jsonschema import Draft7Validator

WRONG = {
    "app": ["[helth]", "health.timeout = '5 min'", "env.KEY = { generate = 'octal' }", "scale.web = { cuont = 2 }"],
    "project": ["apps.a.domans = []", "apps.a.http.compres = true", "apps.a.attach = ['db']", "databases.db = {}"],
}


def examples(page: str) -> list[str]:
    return re.findall(r"```toml\n(.*?)```", Path(page).read_text(), re.DOTALL)


def check(file: str, right: list[str], start: str) -> None:
    schema = json.loads(subprocess.check_output([sys.argv[1], "schema", file]))
    Draft7Validator.check_schema(schema)
    validator = Draft7Validator(schema)
    assert right, f"there is no example for {file}"
    for text in right:
        validator.validate(tomllib.loads(text))
    for text in WRONG[file]:
        assert not validator.is_valid(tomllib.loads(start + text)), f"accepted: {text}"


found = [path for folder in ("examples", "images", "testbed") for path in Path(folder).rglob("pontoon.toml")]
check("app", [path.read_text() for path in found] + examples("docs/reference/pontoon-toml.md"), "")
check("project", examples("docs/deploy/project-file.md"), "project = 'shop'\n")
