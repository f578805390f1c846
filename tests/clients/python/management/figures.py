"""Measures pages and endpoints with many queues and connections: `figures.py [QUEUES [CONNECTIONS]]`.

It takes minutes, so it is run by hand, against a cluster that is thrown away afterwards.
"""

import faulthandler
import resource
import socket
import statistics
import struct
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

import pika
from pika import frame, spec

from support import GUEST, URIS, cookie_of, get, request

PATHS = """
/ /queues /queues?sort=ready /queue?name=q-5000 /messages?name=q-5000 /find?q=q-777 /exchanges /exchange?name=
/topics /connections /cluster /users /policies /audit /api/overview /api/nodes /api/vhosts /api/queues?page=1
/api/queues?page=90 /api/queues?page=1&sort=messages&sort_reverse=true /api/queues?page=1&use_regex=true&name=7.*7$
/api/queues/%2F/q-5000 /api/queues/%2F/q-5000/bindings /api/bindings?page=90 /api/connections?page=9 /api/channels?page=9
""".split()
DECLARERS = 60


def declare(first, queues):
    with pika.BlockingConnection(pika.URLParameters(URIS[first % len(URIS)])) as connection:
        channel = connection.channel()
        for number in range(first, queues, DECLARERS):
            channel.queue_declare(f"q-{number}", durable=True)
            if number % 10 == 0:
                channel.basic_publish("", f"q-{number}", b"waits")


def connect(number):
    """Opens a connection with one channel. pika itself would take four descriptors for it."""
    broker = urlsplit(URIS[number % len(URIS)])
    client = socket.create_connection((broker.hostname, broker.port), 30, (f"127.0.1.{number % 200 + 1}", 0))
    login = spec.Connection.StartOk({"product": "figures"}, response="\0" + "\0".join(GUEST))
    for frames in [
        [frame.ProtocolHeader()],
        [frame.Method(0, login)],
        [frame.Method(0, spec.Connection.TuneOk(16, 131072, 0)), frame.Method(0, spec.Connection.Open())],
        [frame.Method(1, spec.Channel.Open())],
    ]:
        client.sendall(b"".join(each.marshal() for each in frames))
        with client.makefile("rb") as answer:
            answer.read(struct.unpack(">BHI", answer.read(7))[2] + 1)
    return client


def milliseconds(path, cookie):
    since = time.monotonic()
    answer = request("GET", path, headers=cookie)
    assert answer.status == 200, f"{path}: {answer.status} {answer.text[:300]}"
    return (time.monotonic() - since) * 1000


def measure_pages():
    cookie, times = cookie_of(GUEST), {path: [] for path in PATHS}
    for _ in range(5):
        # Brokers cache sums and sort keys for two seconds.
        time.sleep(2.1)
        for path in PATHS:
            times[path].append(milliseconds(path, cookie))
    for path, taken in times.items():
        print(f"{statistics.median(taken):5.0f} ms median {max(taken):5.0f} ms longest  {path}")


def measure_unpaged_list():
    def memory():
        return get("nodes")[0]["mem_used"] / 2**20

    used = [memory()]
    with ThreadPoolExecutor() as pool:
        listed = pool.submit(milliseconds, "/api/queues", {})
        while not listed.done():
            used.append(memory())
            time.sleep(0.1)
    print(f"unpaged list: {listed.result():.0f} ms, {max(used) - used[0]:.0f} MiB more than {used[0]:.0f}")


def main(queues=100_000, connections=10_000):
    faulthandler.cancel_dump_traceback_later()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    print(f"declaring {queues} queues", flush=True)
    with ThreadPoolExecutor(DECLARERS) as pool:
        list(pool.map(lambda first: declare(first, queues), range(DECLARERS)))
    print(f"opening {connections} connections", flush=True)
    clients = [connect(number) for number in range(connections)]
    print(get("overview")["object_totals"], flush=True)
    measure_pages()
    measure_unpaged_list()
    for client in clients:
        client.close()


main(*map(int, sys.argv[1:]))
