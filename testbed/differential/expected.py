"""The differences that are allowed, because Pontoon tells of them. Any other one fails the test, and so does an unused row."""

import re

from compare import ABSENT, Expected

NONE = re.escape(ABSENT)
ELSEWHERE = "further servos of twice may run on other hosts"

# The fact, its value with Compose, its value with Pontoon, and where the user reads of it.
EXPECTED = [
    Expected("PID 1", "the command", "an init", manual="`init` is on by default, except with s6-overlay"),
    Expected(r"mount /\.pontoon/init", NONE, "ro", manual="`/.pontoon` has Pontoon's init"),
    Expected("mount .*/docker-init", "ro", NONE, manual="`/.pontoon` has Pontoon's init"),
    # Variables
    Expected("(exec )?variable PONTOON_[A-Z]+", NONE, ".+", manual="`PONTOON_*`"),
    Expected("(exec )?variable FORWARDED_ALLOW_IPS", NONE, r"\*", manual="`FORWARDED_ALLOW_IPS`"),
    Expected("(exec )?variable REPLACED", NONE, "image", manual="leaves the image's variable as it is"),
    # Limits
    Expected("cgroup pids", "max", "4096", manual="4,096 processes and threads"),
    Expected("cgroup swap", r"\d+", r"\d+", where="process/.*", manual="with a memory limit gets no swap"),
    Expected("OOM score adjustment", "0", "500", manual="`oom_score_adj` 500"),
    # Files
    Expected(r"file /\w+", "drwxr-xr-x 0:0", "drwxrwxrwx 0:0", manual="Every user can write to a new volume"),
    Expected("file /run/secrets/.*", "-rw-r--r-- .*", "-r--r--r-- 0:0", manual="Secrets belong to root"),
    Expected("file /run/secrets/executable", "-r-xr-xr-x 0:0", "-r--r--r-- 0:0", note="reader.secrets: mode"),
    Expected(r"mount (/run/secrets/.*|/etc/.*\.conf)", NONE, "ro", manual="read-only files in memory"),
    Expected("mount .*", "rw", "ro", where="mounts/heir", manual="`:ro` takes effect"),
    Expected("content /etc/single.txt", ".*more.*", r"'single\\n'", note="each servo gets a copy of ./single.txt"),
    # Names
    Expected("name .*", "unknown", "client|echo|twice.*", where="names/apart", note="networks are ignored"),
    Expected("name apart", "unknown", "apart", note="networks are ignored"),
    Expected("name linked", "unknown", "echo", manual="further names in the project's network"),
    Expected("name twice", "twice twice", "twice", note=ELSEWHERE),
    # The servo on the other host reaches the services at the addresses of links.
    Expected("name .*", "[a-z]+", r"198\.1[89]\.[\d.]+ \| (client|echo|apart)", where="names/twice", note=ELSEWHERE),
]
