"""usage: delay.py SECONDS

Holds every packet that the router forwards for this long. It uses a TUN device, since not every kernel has netem.
"""

import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000

delay = float(sys.argv[1])
device = os.open("/dev/net/tun", os.O_RDWR)
fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", b"delay", IFF_TUN | IFF_NO_PI))
if os.system("ip link set delay txqueuelen 10000 up && ip route add default dev delay table 100"):
    sys.exit(1)

held = deque()
while True:
    timeout = max(0, held[0][0] - time.monotonic()) if held else None
    if select.select([device], [], [], timeout)[0]:
        held.append((time.monotonic() + delay, os.read(device, 65536)))
    while held and held[0][0] <= time.monotonic():
        os.write(device, held.popleft()[1])
