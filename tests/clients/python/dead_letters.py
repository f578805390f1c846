"""Dead letters, their `x-death` header, cycles, and delivery limits."""

import time

import pika

from checks import QUORUM, check, dead_letters_to, get_all, get_one, get_until, let_time_pass, put, ready, run, until
from program import expect


def reject(channel, queue, requeue=False):
    """Rejects the next message of a queue, and returns its headers."""
    method, properties, _ = get_one(channel, queue)
    channel.basic_reject(method.delivery_tag, requeue=requeue)
    return properties.headers or {}


def deaths(properties):
    return [(death["queue"], death["reason"], death["count"]) for death in properties.headers["x-death"]]


@check
def a_dead_letter_says_where_it_died_and_why(broker):
    channel = broker.confirming()
    exchange = broker.exchange(channel, "direct")
    queue, dead = broker.queue_with_dead_letters(channel)
    channel.queue_bind(queue, exchange, "key")
    sent = pika.BasicProperties(expiration="600000", message_id="m", priority=3, headers={"mine": 1})
    channel.basic_publish(exchange, "key", b"x", sent)
    reject(channel, queue)
    method, properties, body = get_one(channel, dead)
    expect((method.exchange, method.routing_key, body), ("", dead, b"x"), "delivery")
    expect((properties.expiration, properties.message_id, properties.priority), (None, "m", 3), "properties")
    died = properties.headers["x-death"][0].pop("time")
    expect(abs(died.timestamp() - time.time()) < 60, True, f"{died} is about now")
    place = {"reason": "rejected", "queue": queue, "exchange": exchange}
    wanted = {f"x-{which}-death-{name}": value for which in ("first", "last") for name, value in place.items()}
    wanted["x-death"] = [place | {"count": 1, "routing-keys": ["key"], "original-expiration": "600000"}]
    expect(properties.headers, wanted | {"mine": 1}, "headers")


@check
def a_nack_of_many_dead_letters_each_once_and_in_order(broker):
    channel = broker.confirming()
    queue, dead = broker.queue_with_dead_letters(channel)
    bodies = [b"%d" % number for number in range(30)]
    put(channel, queue, *bodies)
    tags = [get_one(channel, queue)[0].delivery_tag for _ in bodies]
    channel.basic_nack(tags[-1], multiple=True, requeue=False)
    expect(get_until(channel, dead, len(bodies)), bodies, "dead letters")


@check
def acknowledged_and_purged_messages_are_no_dead_letters(broker):
    channel = broker.confirming()
    queue, dead = broker.queue_with_dead_letters(channel)
    put(channel, queue, b"acknowledged", b"purged")
    channel.basic_ack(get_one(channel, queue)[0].delivery_tag)
    channel.queue_purge(queue)
    put(channel, queue, b"rejected")
    reject(channel, queue)
    expect(get_until(channel, dead, 1), [b"rejected"], "dead letters")


@check
def a_cycle_with_a_rejection_goes_on_and_is_counted(broker):
    channel = broker.confirming()
    wait = broker.name("wait")
    work = broker.queue(channel, arguments=dead_letters_to(wait))
    channel.queue_declare(wait, durable=True, arguments=dead_letters_to(work) | {"x-message-ttl": 10})
    broker.queues.append(wait)
    put(channel, work, b"x")
    for _ in range(3):
        reject(channel, work)
    _, properties, _ = get_one(channel, work)
    expect(deaths(properties), [(wait, "expired", 3), (work, "rejected", 3)], "deaths, the latest first")
    expect([properties.headers[f"x-{which}-death-queue"] for which in ("first", "last")], [work, wait], "queues")


@check
def deaths_are_counted_by_queue_and_reason(broker):
    channel = broker.confirming()
    exchange = broker.exchange(channel, "fanout")
    queue = broker.queue(channel, arguments={"x-dead-letter-exchange": exchange, "x-max-length": 1})
    channel.queue_bind(queue, exchange, "")
    put(channel, queue, b"x")
    reject(channel, queue)
    until(channel.connection, lambda: ready(channel, queue) == 1, "the message to come round")
    channel.queue_unbind(queue, exchange, "")
    dead = broker.bound_queue(channel, exchange)
    put(channel, queue, b"pushes it out")
    expect(deaths(get_one(channel, dead)[1]), [(queue, "maxlen", 1), (queue, "rejected", 1)], "deaths")


@check
def a_cycle_without_a_rejection_ends_and_other_queues_get_the_message(broker):
    channel = broker.confirming()
    exchange = broker.exchange(channel, "fanout")
    queue = broker.queue(channel, arguments={"x-dead-letter-exchange": exchange, "x-message-ttl": 10})
    channel.queue_bind(queue, exchange)
    witness = broker.bound_queue(channel, exchange)
    put(channel, queue, b"x")
    expect(deaths(get_one(channel, witness)[1]), [(queue, "expired", 1)], "deaths")
    let_time_pass(broker, 200)
    expect((ready(channel, queue), ready(channel, witness)), (0, 0), "messages of a second round")


@check
def the_x_death_of_a_client_is_not_read(broker):
    channel = broker.confirming()
    queue, dead = broker.queue_with_dead_letters(channel)
    put(channel, queue, b"x", headers={"x-death": [{"queue": queue, "reason": "rejected", "count": 41}]})
    reject(channel, queue)
    expect(deaths(get_one(channel, dead)[1]), [(queue, "rejected", 1)], "deaths")


@check
def without_a_dead_letter_key_all_original_keys_route_and_bcc_stays_unseen(broker):
    channel = broker.confirming()
    exchange = broker.exchange(channel, "direct")
    queue = broker.queue(channel, arguments={"x-dead-letter-exchange": exchange})
    targets = [broker.bound_queue(channel, exchange, key) for key in (queue, "copy", "blind")]
    put(channel, queue, b"x", headers={"CC": ["copy"], "BCC": ["blind"]})
    reject(channel, queue)
    for target in targets:
        method, properties, _ = get_one(channel, target)
        headers = properties.headers
        expect((method.exchange, method.routing_key), (exchange, queue), "exchange and key")
        expect((headers.get("CC"), headers.get("BCC")), (["copy"], None), "CC and BCC")
        expect(headers["x-death"][0]["routing-keys"], [queue, "copy"], "keys in x-death")


@check
def a_headers_exchange_routes_dead_letters_and_they_keep_their_priority(broker):
    channel = broker.confirming()
    exchange = broker.exchange(channel, "headers")
    queue = broker.queue(channel, arguments={"x-dead-letter-exchange": exchange})
    dead = broker.queue(channel, arguments={"x-max-priority": 9})
    channel.queue_bind(dead, exchange, "", {"kind": "invoice"})
    for kind, priority in (("letter", 5), ("invoice", 1), ("invoice", 9)):
        put(channel, queue, b"%d" % priority, headers={"kind": kind}, priority=priority)
        reject(channel, queue)
    until(channel.connection, lambda: ready(channel, dead) >= 2, "two dead letters")
    expect(get_all(channel, dead), [b"9", b"1"], "dead letters")


@check
def a_dead_letter_without_a_route_is_dropped_and_harms_nobody(broker):
    channel = broker.confirming()
    queue = broker.queue(channel, arguments={"x-dead-letter-exchange": broker.name("nowhere")})
    put(channel, queue, b"dropped", b"next")
    reject(channel, queue)
    expect(get_all(channel, queue), [b"next"], "messages")


@check
def at_least_once_delivers_dead_letters(broker):
    channel = broker.confirming()
    safe = {"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
    queue, dead = broker.queue_with_dead_letters(channel, QUORUM | safe)
    put(channel, queue, b"x")
    reject(channel, queue)
    expect(deaths(get_one(channel, dead)[1]), [(queue, "rejected", 1)], "deaths")


@check
def rejects_count_against_the_delivery_limit_which_is_20_by_default(broker):
    channel = broker.confirming()
    for arguments, limit in (({"x-delivery-limit": 2}, 2), ({}, 20)):
        queue, dead = broker.queue_with_dead_letters(channel, QUORUM | arguments)
        put(channel, queue, b"x")
        counts = [reject(channel, queue, requeue=True).get("x-delivery-count") for _ in range(limit + 1)]
        expect(counts, [None, *range(1, limit + 1)], "x-delivery-count")
        expect(deaths(get_one(channel, dead)[1]), [(queue, "delivery_limit", 1)], "deaths")


@check
def closed_channels_count_against_the_delivery_limit(broker):
    channel = broker.confirming()
    queue, dead = broker.queue_with_dead_letters(channel, QUORUM | {"x-delivery-limit": 1})
    put(channel, queue, b"x")
    for _ in range(2):
        with channel.connection.channel() as crashing:
            get_one(crashing, queue)
    expect(deaths(get_one(channel, dead)[1]), [(queue, "delivery_limit", 1)], "deaths")


@check
def nack_and_recover_do_not_count_against_the_delivery_limit(broker):
    channel = broker.confirming()
    queue = broker.queue(channel, arguments=QUORUM | {"x-delivery-limit": 1})
    put(channel, queue, b"x")
    for _ in range(3):
        channel.basic_nack(get_one(channel, queue)[0].delivery_tag)
        get_one(channel, queue)
        channel.basic_recover(requeue=True)
    expect(reject(channel, queue).get("x-delivery-count"), None, "x-delivery-count")


@check
def classic_queues_and_negative_limits_allow_any_number_of_deliveries(broker):
    channel = broker.confirming()
    for arguments, count in (({}, None), (QUORUM | {"x-delivery-limit": -1}, 22)):
        queue = broker.queue(channel, arguments=arguments)
        put(channel, queue, b"x")
        for _ in range(22):
            reject(channel, queue, requeue=True)
        expect(reject(channel, queue).get("x-delivery-count"), count, "x-delivery-count")


run()
