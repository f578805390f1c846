"""Delayed messages. RabbitMQ needs a plugin for the exchange, and has no delay on a queue."""

import time

import pika

from checks import ferrymq_only, get_all, get_one, get_until, put, run
from program import expect

YEAR = 365 * 24 * 3_600_000


def delayed_exchange(broker, channel, kind):
    return broker.exchange(channel, "x-delayed-message", arguments={"x-delayed-type": kind})


def delay(channel, exchange, key, body, milliseconds, **options):
    channel.basic_publish(exchange, key, body, pika.BasicProperties(headers={"x-delay": milliseconds}), **options)


@ferrymq_only
def a_message_comes_when_it_is_due_with_its_delay_negated(broker):
    channel = broker.confirming()
    exchange = delayed_exchange(broker, channel, "topic")
    queue = broker.bound_queue(channel, exchange, "paid.*")
    delay(channel, exchange, "paid.card", b"next year", YEAR)
    delay(channel, exchange, "sent.post", b"for nobody", 10)
    for milliseconds in (300, "300"):
        started = time.monotonic()
        delay(channel, exchange, "paid.card", b"soon", milliseconds)
        method, properties, body = get_one(channel, queue, auto_ack=True)
        expect(time.monotonic() - started > 0.29, True, f"it waited for {milliseconds!r} ms")
        expect((method.exchange, method.routing_key, body), (exchange, "paid.card", b"soon"), "delivery")
        expect(int(properties.headers["x-delay"]), -300, "x-delay")
    expect(get_all(channel, queue), [], "messages left")


@ferrymq_only
def a_message_is_routed_when_it_is_due_and_never_returned(broker):
    channel = broker.confirming()
    exchange, queue = delayed_exchange(broker, channel, "direct"), broker.queue(channel)
    delay(channel, exchange, "key", b"x", 2000, mandatory=True)
    channel.queue_bind(queue, exchange, "key")
    expect(get_until(channel, queue, 1), [b"x"], "messages of a queue that was bound later")


@ferrymq_only
def a_message_without_a_valid_delay_is_not_delayed(broker):
    channel = broker.confirming()
    exchange = delayed_exchange(broker, channel, "fanout")
    queue = broker.bound_queue(channel, exchange)
    channel.basic_publish(exchange, "", b"x")
    expect(get_all(channel, queue), [b"x"], "messages without x-delay")
    for milliseconds in (0, -60_000, "soon", 2 * YEAR):
        delay(channel, exchange, "", b"x", milliseconds)
        expect(get_until(channel, queue, 1), [b"x"], f"messages with x-delay {milliseconds!r}")


@ferrymq_only
def a_queue_with_a_delay_holds_back_each_message(broker):
    channel = broker.confirming()
    queue = broker.queue(channel, arguments={"x-delivery-delay": 300})
    started = time.monotonic()
    put(channel, queue, b"1", b"2", b"3")
    expect(get_one(channel, queue)[2], b"1", "the first message")
    expect(time.monotonic() - started > 0.29, True, "it waited for the delay")
    expect(get_until(channel, queue, 2), [b"2", b"3"], "the others")


run()
