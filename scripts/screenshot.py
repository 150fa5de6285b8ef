"""Takes docs/images/page.png, the README's picture of the web page. Needs chromium, kcat and pngquant.

usage: compat/python scripts/screenshot.py
"""

import json
import random

from harness import ROOT, Node, run
from harness.browser import Page, chromium

PICTURE = ROOT / "docs/images/page.png"


def order(number):
    item = random.choice(["kettle", "lamp", "notebook", "umbrella"])
    total = random.randrange(500, 9000) / 100
    status = random.choice(["placed", "paid", "shipped"])
    return f"order-{number}|{json.dumps(dict(item=item, total=total, status=status))}"


random.seed(1)
with Node({"num.partitions": 3}, flags="--memory --port $port --http 127.0.0.1:0") as broker, chromium() as browser:
    broker.produce("orders", map(order, range(1000, 5810)), "-K| -H source=checkout")
    for number in range(5810, 5820):  # One by one, so that the visible records have different timestamps.
        broker.produce("orders", [order(number)], "-K| -H source=checkout")
    page = Page(browser)
    page.tab.set_viewport_size({"width": 1100, "height": 640})
    page.open(broker)
    page.click("td a", "orders")
    page.click("summary", "order-5817")
    page.shows("dl")
    page.tab.screenshot(path=PICTURE)
run("pngquant --force --strip --output", PICTURE, 64, PICTURE)
