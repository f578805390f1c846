"""Celery with a worker process: priorities, ETA, retries, expiry, results by `rpc://`, events and remote control.

    with_celery.py amqp://guest:guest@127.0.0.1:5672/%2F classic|quorum

With classic queues the worker holds a delayed task. With quorum queues the broker does, in Celery's 28 queues with a
TTL, which dead-letter into each other.
"""

import os
import sys
import threading
import time
import uuid

from celery import Celery
from kombu import Exchange, Queue

from program import broker_uri, expect, midway, must_end, spawn, wait_until

PATIENCE = 40

kind = sys.argv[2]
name = os.environ.setdefault("TASK_QUEUE", f"celery-{uuid.uuid4().hex[:8]}")
node = f"worker@{name}"
arguments = {"classic": {"x-max-priority": 9}, "quorum": {"x-queue-type": "quorum"}}[kind]

app = Celery("shop", broker=broker_uri(), backend="rpc://")
app.conf.update(
    broker_transport_options={"confirm_publish": True},
    task_queues=[Queue(name, Exchange(name, "topic"), name, queue_arguments=arguments)],
    task_default_queue=name,
    task_acks_late=True,
    task_send_sent_event=True,
    worker_send_task_events=True,
    worker_prefetch_multiplier=1,
)


@app.task
def clock():
    return time.time()


@app.task(bind=True, max_retries=2)
def charge(task, order, countdown):
    if task.request.retries == 0:
        raise task.retry(countdown=countdown)
    return [order, task.request.retries]


def listen_to_events():
    """Returns a set that gets the task and the type of each event."""
    events, listening = set(), threading.Event()
    handlers = {"*": lambda event: events.add((event.get("uuid"), event["type"]))}
    receiver = app.events.Receiver(app.connection(), handlers=handlers)
    receiver.on_consume_ready = lambda *_, **__: listening.set()
    threading.Thread(target=receiver.capture, daemon=True).start()
    wait_until(listening.is_set, "the receiver of events")
    return events


def main():
    must_end(within_seconds=120)
    events = listen_to_events()
    waiting = {priority: clock.apply_async(priority=priority) for priority in (1, 9, 3, 7)}
    worker = spawn(__file__, broker_uri(), kind, "worker")
    ran = {priority: result.get(PATIENCE) for priority, result in waiting.items()}
    expect(sorted(ran, key=ran.get), [9, 7, 3, 1], "the order of priorities")

    sent = time.time()
    delayed = clock.apply_async(countdown=1)
    retried_later = charge.apply_async(("late", 1))
    charges = [charge.apply_async((order, 0), expires=600) for order in range(10)]
    midway()
    charges += [charge.apply_async((order, 0), expires=600) for order in range(10, 20)]
    expect([result.get(PATIENCE) for result in charges], [[order, 1] for order in range(20)], "orders and retries")
    expect(retried_later.get(PATIENCE), ["late", 1], "the order that was retried after a second")
    expect(delayed.get(PATIENCE) - sent > 0.99, True, "the delayed task waited")

    asking = {"destination": [node], "timeout": PATIENCE}
    expect(app.control.ping(**asking), [{node: {"ok": "pong"}}], "the answer to a ping")
    queues = app.control.inspect(**asking).active_queues()
    expect([queue["name"] for queue in queues[node]], [name], "the queues of the worker")
    revoked = str(uuid.uuid4())
    app.control.revoke(revoked, reply=True, **asking)
    clock.apply_async(task_id=revoked)
    watched = charge.delay("watched", 0).id
    wanted = {(watched, f"task-{step}") for step in ("sent", "received", "started", "retried", "succeeded")}
    wanted |= {(revoked, "task-revoked"), (None, "worker-online")}
    wait_until(lambda: wanted <= events, f"the events {wanted}")
    app.control.shutdown(destination=[node])
    expect(worker.wait(PATIENCE), 0, "the worker's status after a remote shutdown")
    print(f"Celery ran its tasks on {kind} queues", flush=True)
    # At the interpreter's end, results would call the broker from their destructors.
    os._exit(0)


if sys.argv[3:] == ["worker"]:
    app.worker_main(["--quiet", "worker", "--concurrency=1", f"--hostname={node}", "--loglevel=WARNING"])
else:
    main()
