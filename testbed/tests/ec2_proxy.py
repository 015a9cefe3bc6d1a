"""Stands before moto, and has the faults of EC2 that moto lacks. A pool's name says which one it meets.

usage: ec2_proxy.py PORT MOTO_URL      GET /calls tells how often each pool has asked for what, and the size of its disk
"""

import json
import re
import sys
import threading
import time
import urllib.error
import urllib.request
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs

CALLS: Counter[str] = Counter()
POOL_OF_INSTANCE: dict[str, str] = {}
# EC2 remembers them also after an error.
REQUEST_OF_TOKEN: dict[str, bytes] = {}
LOCK = threading.Lock()
EMPTY_LIST = b"<DescribeInstancesResponse><reservationSet/></DescribeInstancesResponse>"
# Longer than the test needs to kill the leader.
HANGS_FOR = 30
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Handler(BaseHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass

    def answer(self, status: int, body: bytes) -> None:
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def refuse(self, status: int, code: str) -> None:
        error = f"<Error><Code>{code}</Code><Message>Try again later.</Message></Error>"
        self.answer(status, f"<Response><Errors>{error}</Errors><RequestID>1</RequestID></Response>".encode())

    def forward(self, body: bytes) -> tuple[int, bytes]:
        headers = {name: self.headers[name] for name in ["authorization", "content-type", "x-amz-date"]}
        try:
            answer = DIRECT.open(urllib.request.Request(sys.argv[2], body, headers), timeout=60)
        except urllib.error.HTTPError as error:
            answer = error
        return answer.status, answer.read()

    def do_GET(self) -> None:
        self.answer(200, json.dumps(CALLS).encode())

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        form = {name: values[0] for name, values in parse_qs(body.decode()).items()}
        if form["Action"] in ("DescribeImages", "DescribeInstanceTypes"):
            is_allowed = "Credential=NARROW/" not in self.headers["authorization"]
            return self.answer(*self.forward(body)) if is_allowed else self.refuse(403, "UnauthorizedOperation")
        if "ClientToken" in form and REQUEST_OF_TOKEN.setdefault(form["ClientToken"], body) != body:
            return self.refuse(400, "IdempotentParameterMismatch")
        if "NetworkInterface.1.DeviceIndex" in form and ("SubnetId" in form or "SecurityGroupId.1" in form):
            return self.refuse(400, "InvalidParameterCombination")
        tag = form.get("Filter.1.Value.1") or form.get("TagSpecification.1.Tag.2.Value")
        pool = tag.rsplit(":", 1)[1] if tag else POOL_OF_INSTANCE[form["InstanceId.1"]]
        action = form["Action"]
        with LOCK:
            CALLS[f"{pool} {action}"] += 1
            if "BlockDeviceMapping.1.DeviceName" in form:
                CALLS[f"{pool} disk"] = int(form["BlockDeviceMapping.1.Ebs.VolumeSize"])
            number = CALLS[f"{pool} {action}"]
        match pool, action, number:
            case "full", "RunInstances", 1:
                return self.refuse(500, "InsufficientInstanceCapacity")
            case "limited", "DescribeInstances" | "TerminateInstances", 1:
                return self.refuse(503, "RequestLimitExceeded")
            case "slow", "DescribeInstances", 2:
                return self.answer(200, EMPTY_LIST)
        status, text = self.forward(body)
        POOL_OF_INSTANCE.update(dict.fromkeys(re.findall("<instanceId>(.*?)<", text.decode()), pool))
        match pool, action:
            case "lost", "RunInstances":
                return None
            case "hanging", "RunInstances":
                return time.sleep(HANGS_FOR)
        return self.answer(status, text)


ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
