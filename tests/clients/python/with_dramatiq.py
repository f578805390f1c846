"""Dramatiq: priorities, delays, retries, and the dead-letter queue for what keeps failing."""

import logging
import threading
import time
import uuid

import dramatiq
from dramatiq.brokers.rabbitmq import RabbitmqBroker

from checks import get_one
from program import broker_uri, expect, midway, must_end, wait_until

must_end(within_seconds=90)
# The failures of actors are meant.
logging.disable(logging.ERROR)
broker = RabbitmqBroker(url=broker_uri(), confirm_delivery=True, max_priority=9)
dramatiq.set_broker(broker)
queue = f"dramatiq-{uuid.uuid4().hex[:8]}"
ran, tried, charged, past_midway = {}, set(), set(), threading.Event()


@dramatiq.actor(queue_name=queue)
def note(what):
    ran.setdefault(what, time.time())


@dramatiq.actor(queue_name=queue, max_retries=2, min_backoff=20, max_backoff=50)
def charge(order):
    is_first_attempt = order not in tried
    tried.add(order)
    past_midway.wait()
    if is_first_attempt or order == "hopeless":
        raise RuntimeError("the bank does not answer")
    charged.add(order)


for priority in (1, 9, 5):
    note.send_with_options(args=(priority,), broker_priority=priority)
worker = dramatiq.Worker(broker, worker_threads=1, worker_timeout=50)
# The worker sorts what it has prefetched by itself, which would hide the broker's order.
worker.queue_prefetch = 1
worker.start()
wait_until(lambda: len(ran) == 3, "three messages with priorities")
expect(list(ran), [9, 5, 1], "the order of priorities")

sent = time.time()
note.send_with_options(args=("delayed",), delay=500)
for order in ["hopeless", *range(10)]:
    charge.send(order)
wait_until(lambda: tried, "the worker to hold a message")
midway()
past_midway.set()
for order in range(10, 20):
    charge.send(order)
wait_until(lambda: charged == set(range(20)) and "delayed" in ran, "all orders and the delayed message")
expect(ran["delayed"] - sent > 0.49, True, "the delayed message waited")

_, properties, body = get_one(broker.channel, f"{queue}.XQ", auto_ack=True)
dead = dramatiq.Message.decode(body)
expect((dead.args, dead.options["retries"]), (("hopeless",), 2), "the dead letter and its retries")
expect(properties.headers["x-first-death-reason"], "rejected", "why it died")
worker.stop()
broker.close()
print("Dramatiq retried 20 orders and dead-lettered one")
