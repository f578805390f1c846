"""Checks of a broker's conduct, each a function that is given a `Broker`; a module of them ends with `run()`.

Every sentence of a refusal that is expected here was first heard from RabbitMQ 4.0.5 or 4.3.6.
"""

import contextlib
import os
import sys
import time
import traceback
import uuid

import pika
from pika.exceptions import ChannelClosedByBroker, ConnectionClosedByBroker

from program import Wrong, broker_uri, expect, must_end

CHECKS = []
FERRYMQ_ONLY = set()

QUORUM = {"x-queue-type": "quorum"}


def check(function):
    """Marks a function as a check; its docstring is what it shows."""
    CHECKS.append(function)
    return function


def ferrymq_only(function):
    """Marks a check of something that RabbitMQ does not do. Against another broker it is skipped."""
    FERRYMQ_ONLY.add(function)
    return check(function)


def run(within_seconds=120):
    """Runs all checks of the module, or those named by the arguments after the URI; exits non-zero where one fails."""
    must_end(within_seconds)
    uri, wanted = broker_uri(), sys.argv[2:]
    failed = 0
    for function in CHECKS:
        if wanted and function.__name__ not in wanted:
            continue
        started = time.monotonic()
        try:
            with Broker(uri) as broker:
                if function in FERRYMQ_ONLY and not broker.is_ferrymq():
                    print(f"skipped {function.__name__}: only FerryMQ does this", flush=True)
                    continue
                function(broker)
        except Wrong as wrong:
            failed += 1
            print(f"FAILED {function.__name__}: {wrong}", flush=True)
        except Exception:
            failed += 1
            print(f"FAILED {function.__name__}: {traceback.format_exc()}", flush=True)
        else:
            print(f"ok {function.__name__} ({time.monotonic() - started:.2f} s)", flush=True)
    if failed:
        print(f"{sys.argv[0]}: {failed} checks failed", file=sys.stderr)
    # Not through the interpreter's end: a thread of a client that is stuck must not keep it.
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(1 if failed else 0)


class Broker:
    """The broker, and what a check has made there; all of it is taken away when the check ends."""

    def __init__(self, uri):
        self.uri = uri
        self.parameters = pika.URLParameters(uri)
        self.address = (self.parameters.host, self.parameters.port)
        self.connections, self.queues, self.exchanges = [], [], []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for connection in self.connections:
            with contextlib.suppress(Exception):
                connection.close()
        if self.queues or self.exchanges:
            with contextlib.closing(pika.BlockingConnection(self.parameters)) as connection:
                for name in self.queues:
                    with contextlib.suppress(ChannelClosedByBroker):
                        connection.channel().queue_delete(name)
                for name in self.exchanges:
                    with contextlib.suppress(ChannelClosedByBroker):
                        connection.channel().exchange_delete(name)

    def connect(self, **changes):
        """One more connection."""
        parameters = pika.URLParameters(self.uri)
        for name, value in changes.items():
            setattr(parameters, name, value)
        connection = pika.BlockingConnection(parameters)
        self.connections.append(connection)
        return connection

    def channel(self):
        """A channel on a connection of its own."""
        return self.connect().channel()

    def confirming(self):
        """Returns a channel on a connection of its own, on which each publish waits for its confirm."""
        channel = self.channel()
        channel.confirm_delivery()
        return channel

    def is_ferrymq(self):
        return self.connect()._impl.server_properties.get("product_name") == "FerryMQ"

    def name(self, what):
        """A name that nobody else uses."""
        return f"{what}-{uuid.uuid4().hex[:12]}"

    def queue(self, channel, what="queue", **attributes):
        """Declares a queue under a new name, which it gives."""
        name = self.name(what)
        attributes.setdefault("durable", True)
        channel.queue_declare(name, **attributes)
        self.queues.append(name)
        return name

    def bound_queue(self, channel, exchange, key="", arguments=None):
        """Declares a queue, binds it with this key and these arguments, and returns its name."""
        name = self.queue(channel)
        channel.queue_bind(name, exchange, key, arguments)
        return name

    def queue_with_dead_letters(self, channel, arguments=None):
        """Declares a queue with these arguments and one for its dead letters, and returns both names."""
        dead = self.queue(channel, "dead")
        return self.queue(channel, arguments=dead_letters_to(dead) | (arguments or {})), dead

    def exchange(self, channel, kind, **attributes):
        """Declares an exchange under a new name, which it gives."""
        name = self.name(kind)
        attributes.setdefault("durable", True)
        channel.exchange_declare(name, kind, **attributes)
        self.exchanges.append(name)
        return name


class Inbox:
    """A consumer that keeps what it got."""

    def __init__(self, channel, queue, **attributes):
        self.channel, self.got, self.cancelled = channel, [], False
        channel.add_on_cancel_callback(self._on_cancel)
        self.tag = channel.basic_consume(queue, self._on_message, **attributes)

    def _on_message(self, channel, method, properties, body):
        self.got.append((method, properties, body))

    def _on_cancel(self, frame):
        self.cancelled = True

    @property
    def bodies(self):
        return [body for _, _, body in self.got]

    def wait_for(self, count, what="messages"):
        """Waits until so many came."""
        until(self.channel.connection, lambda: len(self.got) >= count, f"{count} {what}, got {self.bodies!r}")
        return self

    def settled(self):
        """All that came, once the broker has answered all that it was asked before: nothing more is under way."""
        for _ in range(3):
            self.channel.connection.channel().close()
            self.channel.connection.process_data_events(time_limit=0.1)
        return self


def until(connection, condition, what, seconds=10):
    """Waits on a connection until something holds."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise Wrong(f"waited {seconds} s in vain for {what}")
        connection.process_data_events(time_limit=0.05)


def dead_letters_to(queue):
    """Returns the arguments that send dead letters straight to a queue."""
    return {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}


def put(channel, queue, *bodies, **properties):
    """Publishes messages with these properties straight to a queue."""
    for body in bodies:
        channel.basic_publish("", queue, body, pika.BasicProperties(**properties))


def ready(channel, queue):
    """Returns how many messages are ready in a queue."""
    return channel.queue_declare(queue, passive=True).method.message_count


def get_one(channel, queue, auto_ack=False):
    """Waits for the next message of a queue, and returns its method, properties and body."""
    got = []

    def came():
        got[:] = channel.basic_get(queue, auto_ack=auto_ack)
        return got[0] is not None

    until(channel.connection, came, f"a message in {queue}")
    return got


def let_time_pass(broker, milliseconds):
    """Returns when the broker has expired a message after so long, so its timers have run up to then."""
    channel = broker.confirming()
    queue, dead = broker.queue_with_dead_letters(channel, {"x-message-ttl": milliseconds})
    put(channel, queue, b"timer")
    get_one(channel, dead, auto_ack=True)


def get_all(channel, queue):
    """Takes all that is ready in a queue, acknowledged."""
    bodies = []
    while True:
        method, _, body = channel.basic_get(queue, auto_ack=True)
        if method is None:
            return bodies
        bodies.append(body)


def get_until(channel, queue, count):
    """Takes messages, acknowledged, until there were so many."""
    bodies = []

    def enough():
        bodies.extend(get_all(channel, queue))
        return len(bodies) >= count

    until(channel.connection, enough, f"{count} messages in {queue}")
    return bodies


@contextlib.contextmanager
def channel_refused(code, sentence):
    """What is done within must close the channel with this code and sentence."""
    try:
        yield
    except ChannelClosedByBroker as closed:
        expect((closed.reply_code, closed.reply_text), (code, sentence), "why the channel was closed")
    else:
        raise Wrong(f"the channel should have been closed with {code} {sentence!r}, but nothing was refused")


def precondition_failed(sentence):
    """What is done within must close the channel with 406 and this sentence."""
    return channel_refused(406, f"PRECONDITION_FAILED - {sentence}")


@contextlib.contextmanager
def connection_refused(code, sentence):
    """What is done within must close the connection with this code and sentence."""
    try:
        yield
    except ConnectionClosedByBroker as closed:
        expect((closed.reply_code, closed.reply_text), (code, sentence), "why the connection was closed")
    else:
        raise Wrong(f"the connection should have been closed with {code} {sentence!r}, but nothing was refused")
