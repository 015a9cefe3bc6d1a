"""Runs a command on a terminal, and answers each hidden question with the next line of a file. All must be asked for.

usage: type_passwords.py FILE COMMAND…
"""

import contextlib
import os
import pty
import sys
import termios
import time
from pathlib import Path

answers = Path(sys.argv[1]).read_bytes().splitlines()
child, terminal = pty.fork()
if not child:
    os.execvp(sys.argv[2], sys.argv[2:])
unanswered = b""
# Linux reports the end of a terminal as an error.
with contextlib.suppress(OSError):
    while shown := os.read(terminal, 4096):
        sys.stdout.buffer.write(shown)
        unanswered += shown
        if b"(hidden):" not in unanswered:
            continue
        deadline = time.monotonic() + 10
        while termios.tcgetattr(terminal)[3] & termios.ECHO and time.monotonic() < deadline:
            time.sleep(0.05)
        os.write(terminal, answers.pop(0) + b"\n")
        unanswered = b""
sys.exit(os.waitstatus_to_exitcode(os.wait()[1]) or len(answers))
