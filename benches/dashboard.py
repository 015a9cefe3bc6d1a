"""How long each page of the dashboard takes with 500 running apps, and how much it loads with an empty cache.

usage: PYTHONPATH=hack $(hack/browser.sh) benches/dashboard.py PONTOON
"""

import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from screenshot import Cluster, chromium, cluster, pages

APPS = 500
RELOADS = 4
SERVER = """use Socket; socket(S, PF_INET, SOCK_STREAM, 0); setsockopt(S, SOL_SOCKET, SO_REUSEADDR, 1);
bind(S, sockaddr_in($ENV{PORT}, INADDR_LOOPBACK)) or die; listen(S, 9);
$| = 1; print "GET /products/$_ 200 in 12 ms\\n" for 1 .. 600;
while (accept(C, S)) { sysread(C, $_, 9999); print C "HTTP/1.0 200 OK\\r\\n\\r\\n"; close C }
"""
MEASURE = """() => [performance.getEntriesByType("navigation")[0].loadEventStart,
    performance.getEntries().reduce((sum, entry) => sum + (entry.transferSize ?? 0), 0)]"""


def fill(demo: Cluster) -> None:
    source = Path(demo.home, "source")
    source.mkdir()
    (source / "server.pl").write_text(SERVER)
    (source / "Procfile").write_text("web: exec perl server.pl")

    def add(number: int) -> None:
        app = f"app-{number}"
        demo.run(f"app create {app}")
        for line in ["scale --memory 16M", f"domain add www.{app}.store.localhost", "promote --from app-0" if number else f"deploy {source}"]:
            demo.run(f"{line} --app {app}")

    add(0)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(add, range(1, APPS)))


def measure(demo: Cluster) -> None:
    with chromium() as browser:
        page, results = demo.sign_in(browser), []
        tools = page.context.new_cdp_session(page)
        tools.send("Network.enable")
        tools.send("Network.setCacheDisabled", {"cacheDisabled": True})
        for path in pages(page, "app-0"):
            times, sizes = zip(page.evaluate(MEASURE), *(page.reload() and page.evaluate(MEASURE) for _ in range(RELOADS)))
            results.append((max(times), max(sizes) / 1000))
            print(f"{results[-1][0]:6.0f} ms {results[-1][1]:5.0f} kB  {path}", file=sys.stderr)
    print(f"FIGURE dashboard_slowest_page {max(time for time, _ in results):.0f} ms")
    print(f"FIGURE dashboard_largest_page {max(size for _, size in results):.0f} kB")


if __name__ == "__main__":
    with cluster(sys.argv[1], "process") as started:
        fill(started)
        measure(started)
