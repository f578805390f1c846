"""Headers exchanges, bindings between exchanges, alternate exchanges, CC and BCC, direct reply-to."""

import pika

from checks import Inbox, channel_refused, check, get_all, get_one, precondition_failed, put, run
from fields import INTEGERS, integer
from program import expect

REPLY_TO = "amq.rabbitmq.reply-to"


def publish(channel, exchange, body, headers, key=""):
    channel.basic_publish(exchange, key, body, pika.BasicProperties(headers=headers))


@check
def a_headers_exchange_matches_all_or_any(broker):
    channel = broker.confirming()
    exchange = broker.exchange(channel, "headers")
    messages = {
        b"none": None,
        b"a": {"a": 1},
        b"ab": {"a": 1, "b": "two"},
        b"text": {"a": "1"},
        b"x": {"x-c": 3},
        b"ax": {"a": 1, "x-c": 3},
    }
    bindings = [
        ({"a": 1, "b": "two"}, [b"ab"]),
        ({"x-match": "any", "a": 1, "b": "two"}, [b"a", b"ab", b"ax"]),
        ({"x-match": "all"}, list(messages)),
        ({"x-match": "any"}, []),
        ({"a": None}, [b"a", b"ab", b"text", b"ax"]),
        ({"x-match": "all", "a": 1, "x-c": 3}, [b"a", b"ab", b"ax"]),
        ({"x-match": "all-with-x", "a": 1, "x-c": 3}, [b"ax"]),
        ({"x-match": "any", "b": "two", "x-c": 3}, [b"ab"]),
        ({"x-match": "any-with-x", "b": "two", "x-c": 3}, [b"ab", b"x", b"ax"]),
    ]
    queues = [broker.bound_queue(channel, exchange, "ignored", arguments) for arguments, _ in bindings]
    for body, headers in messages.items():
        publish(channel, exchange, body, headers)
    for queue, (arguments, wanted) in zip(queues, bindings):
        expect(get_all(channel, queue), wanted, f"messages for {arguments}")


@check
def integers_in_headers_are_equal_at_any_width(broker):
    channel = broker.confirming()
    for exchange in ("amq.headers", "amq.match"):
        queue = broker.bound_queue(channel, exchange, arguments={"size": 7})
        for kind in INTEGERS:
            publish(channel, exchange, kind, {"size": integer(kind, 7)})
        expect(get_all(channel, queue), list(INTEGERS), f"messages from {exchange}")


@check
def bindings_differ_by_their_arguments(broker):
    channel = broker.confirming()
    exchange = broker.exchange(channel, "headers")
    queue = broker.bound_queue(channel, exchange, arguments={"a": 1, "b": 2})
    channel.queue_bind(queue, exchange, "", {"c": 3})
    channel.queue_unbind(queue, exchange, "", {"b": 2, "a": 1})
    publish(channel, exchange, b"unbound", {"a": 1, "b": 2})
    publish(channel, exchange, b"bound", {"c": 3})
    expect(get_all(channel, queue), [b"bound"], "messages")


@check
def an_exchange_routes_to_a_bound_exchange_until_it_is_unbound(broker):
    channel = broker.confirming()
    source, inner = broker.exchange(channel, "topic"), broker.exchange(channel, "fanout", internal=True)
    queue = broker.bound_queue(channel, inner)
    channel.exchange_bind(inner, source, "paid.*")
    for key in ("sent.post", "paid.card"):
        channel.basic_publish(source, key, b"x")
    method, _, _ = get_one(channel, queue)
    expect((method.exchange, method.routing_key), (source, "paid.card"), "exchange and key")
    channel.exchange_unbind(inner, source, "paid.*")
    channel.basic_publish(source, "paid.card", b"x")
    expect(get_all(channel, queue), [], "messages after the unbind")


@check
def a_ring_of_exchanges_delivers_once(broker):
    channel = broker.confirming()
    ring, queue = [broker.exchange(channel, "fanout") for _ in range(3)], broker.queue(channel)
    for position, exchange in enumerate(ring):
        channel.exchange_bind(exchange, ring[position - 1])
        channel.queue_bind(queue, exchange)
    channel.basic_publish(ring[0], "", b"x")
    expect(get_all(channel, queue), [b"x"], "messages")


@check
def auto_delete_follows_the_last_binding_from_an_exchange_in_a_cascade(broker):
    channel = broker.channel()
    first, second, aside = (broker.exchange(channel, "fanout", auto_delete=True) for _ in range(3))
    channel.exchange_bind(second, first)
    channel.exchange_bind(aside, first)
    channel.exchange_unbind(aside, first)
    channel.queue_delete(broker.bound_queue(channel, second))
    channel.exchange_declare(aside, passive=True)
    for exchange in (second, first):
        with channel_refused(404, f"NOT_FOUND - no exchange '{exchange}' in vhost '/'"):
            channel.connection.channel().exchange_declare(exchange, passive=True)


@check
def an_alternate_serves_any_exchange_on_the_way_that_matches_nothing(broker):
    channel = broker.confirming()
    front, alternate = broker.exchange(channel, "fanout"), broker.exchange(channel, "fanout")
    inner = broker.exchange(channel, "direct", arguments={"alternate-exchange": alternate})
    channel.exchange_bind(inner, front)
    broker.bound_queue(channel, front)
    known, rest = broker.bound_queue(channel, inner, "known"), broker.bound_queue(channel, alternate)
    for exchange, key in ((front, "known"), (front, "far"), (inner, "near")):
        channel.basic_publish(exchange, key, key.encode(), mandatory=True)
    expect((get_all(channel, known), get_all(channel, rest)), ([b"known"], [b"far", b"near"]), "messages")


@check
def a_message_is_returned_before_its_ack_where_the_alternate_is_missing(broker):
    channel = broker.confirming()
    exchange = broker.exchange(channel, "direct", arguments={"alternate-exchange": broker.name("nowhere")})
    returned = []
    try:
        channel.basic_publish(exchange, "key", b"x", mandatory=True)
    except pika.exceptions.UnroutableError as error:
        returned = [message.body for message in error.messages]
    expect(returned, [b"x"], "returns before the ack")


@check
def cc_and_bcc_route_and_bcc_is_removed(broker):
    channel = broker.confirming()
    exchange = broker.exchange(channel, "direct")
    queues = [broker.bound_queue(channel, exchange, key) for key in ("to", "copy", "blind")]
    publish(channel, exchange, b"x", {"CC": ["copy", "to"], "BCC": ["blind"]}, key="to")
    for queue in queues:
        method, properties, _ = get_one(channel, queue)
        expect((method.routing_key, properties.headers), ("to", {"CC": ["copy", "to"]}), "key and headers")
        expect(get_all(channel, queue), [], "second copies")


@check
def a_direct_reply_reaches_the_channel_that_asked_and_is_always_confirmed(broker):
    server = broker.confirming()
    requests = broker.queue(server)
    callers = {body: Inbox(broker.confirming(), REPLY_TO, auto_ack=True) for body in (b"one", b"two")}
    for body, caller in callers.items():
        put(caller.channel, requests, body, reply_to=REPLY_TO)
    for _ in callers:
        _, properties, body = get_one(server, requests)
        expect(properties.reply_to.startswith(f"{REPLY_TO}."), True, f"{properties.reply_to} is an address")
        put(server, properties.reply_to, body.upper())
    for body, caller in callers.items():
        expect(caller.wait_for(1).bodies, [body.upper()], "replies")
        caller.channel.close()
    put(server, properties.reply_to, b"too late")


@check
def direct_reply_to_needs_a_consumer_without_acknowledgements(broker):
    with precondition_failed("fast reply consumer does not exist"):
        put(broker.confirming(), "anywhere", b"x", reply_to=REPLY_TO)
    with precondition_failed("reply consumer cannot acknowledge"):
        Inbox(broker.channel(), REPLY_TO)


run()
