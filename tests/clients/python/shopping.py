"""The shop of `manifests/shop.yaml`: its own code, a process for each Deployment, and the commands of `docs/shop.md`.

Its queues have fixed names, so it needs a broker on which no shop has run.
"""

import collections
import json
import os
import pathlib
import re
import runpy
import subprocess
import sys
import tempfile
import textwrap
from concurrent.futures import ThreadPoolExecutor

import pika

from checks import get_one, get_until, put, ready, until
from program import broker_uri, expect, midway, must_end, spawn, wait_until

ROOT = pathlib.Path(__file__).resolve().parents[3]
CUSTOMERS = [f"customer-{number}" for number in range(24)]

must_end(within_seconds=120)
os.environ["AMQP_URI"] = broker_uri()
manifest = (ROOT / "manifests/shop.yaml").read_text()
expect(set(re.findall(r"pika==([\d.]+)", manifest)), {pika.__version__}, "the version of pika that the pods install")
code = tempfile.NamedTemporaryFile("w", suffix=".py")
code.write(textwrap.dedent(manifest.split("  shop.py: |\n")[1].split("\n---\n")[0]))
code.flush()
names = re.findall(r"command: \[python, /shop/shop.py, serve, (\w+)\]", manifest)
expect(names, ["product", "cart", "order", "stock"], "the services")
services = {name: spawn(code.name, "serve", name) for name in names}

session = re.findall(r"^\$ shop (.*)\n(.*)$", (ROOT / "docs/shop.md").read_text(), re.MULTILINE)
expect(len(session) > 5, True, "the page shows commands")
for command, answer in session:
    printed = subprocess.check_output([sys.executable, code.name, *command.split()], text=True)
    expect(printed.strip(), answer, f"shop {command}")

ask = runpy.run_path(code.name)["ask"]
channel = pika.BlockingConnection(pika.URLParameters(broker_uri())).channel()
put(channel, "shop.order", b"no JSON")
expect(get_one(channel, "shop.failed", auto_ack=True)[2], b"no JSON", "the dead letter")
expect(ask("add", "ann", "plum", "1"), {"error": "there is no product plum"}, "the answer to a wrong request")
expect(json.loads(get_one(channel, "shop.failed", auto_ack=True)[2]), ["add", "ann", "plum", "1"], "its dead letter")

# More is ordered than there is, while the order service is killed, and perhaps the leader of every queue.
channel.queue_purge("shop.reserved")
ask("restock", "apple", "30")
ask("restock", "pear", "30")
stocked = ask("stock")
with ThreadPoolExecutor(len(CUSTOMERS)) as pool:
    list(pool.map(lambda name: [ask("add", name, "pear", "1"), ask("add", name, "apple", "2")], CUSTOMERS))
    orders = [pool.submit(ask, "checkout", name) for name in CUSTOMERS]
    wait_until(lambda: any(order.done() for order in orders), "the first order")
    services["order"].kill()
    midway()
    services["order"] = spawn(code.name, "serve", "order")
    answers = [order.result() for order in orders]

accepted = [answer for answer in answers if "reserved" in answer]
expect(0 < len(accepted) < len(answers), True, f"some orders are accepted and some are not: {answers}")
reservations = [json.loads(body) for body in get_until(channel, "shop.reserved", len(accepted))]
expect(sorted(reservations, key=str), sorted(accepted, key=str), "one reservation for each accepted order")
reserved = sum((collections.Counter(answer["reserved"]) for answer in accepted), collections.Counter())
left = {product: count - reserved[product] for product, count in stocked.items()}
until(channel.connection, lambda: ask("stock") == left, f"the stock to be {left}")
expect(ready(channel, "shop.order"), 0, "orders that wait")
print(f"the shop accepted {len(accepted)} of {len(answers)} orders, and each item is reserved once or still in stock")
