"""usage: round_trip.py ADDRESS

Prints the median time in seconds until another machine of the lab refuses a connection.
"""

import socket
import sys
import time

CLOSED_PORT = 9

times = []
for _ in range(11):
    with socket.socket() as probe:
        probe.settimeout(1)
        begun = time.monotonic()
        try:
            probe.connect((sys.argv[1], CLOSED_PORT))
        except ConnectionRefusedError:
            times.append(time.monotonic() - begun)
print(sorted(times)[len(times) // 2])
