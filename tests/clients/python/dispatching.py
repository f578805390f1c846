"""Which message is delivered next, and to whom: priorities, LIFO, single active consumers, consumer timeouts."""

from pika.exceptions import ChannelClosedByBroker

from checks import QUORUM, Inbox, channel_refused, check, ferrymq_only, get_all, get_one, put, ready, run, until
from program import expect

SINGLE = {"x-single-active-consumer": True}


def order_of(broker, arguments, priorities):
    """Publishes a message for each priority, and returns the priorities in the order of delivery."""
    channel = broker.confirming()
    queue = broker.queue(channel, arguments=arguments)
    for priority in priorities:
        put(channel, queue, b"x", priority=priority)
    inbox = Inbox(channel, queue, auto_ack=True).wait_for(len(priorities))
    return [properties.priority for _, properties, _ in inbox.got]


@check
def all_priorities_up_to_255_are_kept_apart(broker):
    expect(order_of(broker, {"x-max-priority": 255}, [1, 254, 0, 255, 2]), [255, 254, 2, 1, 0], "order")


@check
def a_priority_above_the_maximum_counts_as_it_and_none_as_zero(broker):
    expect(order_of(broker, {"x-max-priority": 5}, [0, None, 0, 5, 9, 5, 1]), [5, 9, 5, 1, 0, None, 0], "order")


@check
def a_classic_queue_has_no_priorities_unless_it_asks(broker):
    expect(order_of(broker, {}, [1, 9, 5]), [1, 9, 5], "order")


@check
def a_quorum_queue_has_priorities_up_to_31_and_none_counts_as_four(broker):
    expect(order_of(broker, QUORUM, [3, 4, None, 4, 5, 30, 31, 200]), [31, 200, 30, 5, 4, None, 4, 3], "order")


@check
def a_requeued_message_keeps_its_priority(broker):
    channel = broker.confirming()
    queue = broker.queue(channel, arguments={"x-max-priority": 9})
    put(channel, queue, b"middle", priority=5)
    method, _, _ = get_one(channel, queue)
    put(channel, queue, b"low", priority=1)
    put(channel, queue, b"high", priority=9)
    channel.basic_nack(method.delivery_tag)
    expect(get_all(channel, queue), [b"high", b"middle", b"low"], "messages")


@check
def a_purge_takes_every_priority(broker):
    channel = broker.confirming()
    queue = broker.queue(channel, arguments={"x-max-priority": 9})
    for priority in (None, 3, 9):
        put(channel, queue, b"x", priority=priority)
    expect((channel.queue_purge(queue).method.message_count, get_all(channel, queue)), (3, []), "purged and left")


@ferrymq_only
def a_lifo_queue_delivers_the_newest_of_the_highest_priority(broker):
    expect(order_of(broker, {"x-order": "lifo"}, [2, 3, 1]), [1, 3, 2], "order without priorities")
    expect(order_of(broker, {"x-order": "lifo", "x-max-priority": 5}, [7, 6, 1, 8]), [8, 6, 7, 1], "order")


@check
def a_consumer_with_a_higher_priority_is_served_while_it_has_room(broker):
    channel = broker.confirming()
    queue = broker.queue(channel)
    channel.basic_qos(prefetch_count=2)
    low, high = Inbox(channel, queue), Inbox(channel, queue, arguments={"x-priority": 5})
    put(channel, queue, b"1", b"2", b"3")
    expect((high.wait_for(2).bodies, low.wait_for(1).bodies), ([b"1", b"2"], [b"3"]), "deliveries")


@check
def only_the_oldest_consumer_is_active(broker):
    channel = broker.confirming()
    for arguments in (SINGLE, SINGLE | QUORUM):
        queue = broker.queue(channel, arguments=arguments)
        first, second, third = (Inbox(broker.channel(), queue) for _ in range(3))
        put(channel, queue, b"1", b"2", b"3")
        expect(first.wait_for(3).bodies, [b"1", b"2", b"3"], "deliveries to the first")
        first.channel.close()
        expect(second.wait_for(3).bodies, [b"1", b"2", b"3"], "deliveries to the second, after the first left")
        expect(third.settled().bodies, [], "deliveries to the third")


@check
def a_higher_consumer_takes_over_when_the_active_one_has_settled_all(broker):
    channel = broker.confirming()
    queue = broker.queue(channel, arguments=SINGLE | QUORUM)
    low = Inbox(broker.channel(), queue)
    put(channel, queue, b"1")
    method, _, _ = low.wait_for(1).got[0]
    high = Inbox(broker.channel(), queue, arguments={"x-priority": 5})
    put(channel, queue, b"2")
    expect(high.settled().bodies, [], "deliveries to the higher one while a message is unsettled")
    low.channel.basic_ack(method.delivery_tag)
    expect(high.wait_for(1).bodies, [b"2"], "deliveries to the higher one")


@check
def only_a_classic_queue_with_a_single_active_consumer_allows_get(broker):
    channel = broker.confirming()
    classic, quorum = broker.queue(channel, arguments=SINGLE), broker.queue(channel, arguments=SINGLE | QUORUM)
    put(channel, classic, b"x")
    expect(get_all(channel, classic), [b"x"], "messages")
    # RabbitMQ 4.3.6 prints the type as a term of Erlang.
    kind = "quorum" if broker.is_ferrymq() else '<<"quorum">>'
    sentence = (
        f"RESOURCE_LOCKED - cannot obtain access to locked queue '{quorum}' in vhost '/'. "
        f"basic.get operations are not supported by {kind} queues with single active consumer"
    )
    with channel_refused(405, sentence):
        channel.basic_get(quorum)


@check
def a_consumer_that_times_out_is_cancelled_and_its_messages_go_back(broker):
    channel = broker.confirming()
    queue = broker.queue(channel, arguments=QUORUM | {"x-consumer-timeout": 500})
    put(channel, queue, b"x")
    slow = Inbox(broker.channel(), queue).wait_for(1)
    until(slow.channel.connection, lambda: slow.cancelled, "basic.cancel")
    method, _, body = get_one(channel, queue, auto_ack=True)
    expect((body, method.redelivered, slow.channel.is_open), (b"x", True, True), "message, its mark, and the channel")


@check
def a_timeout_closes_the_channel_of_a_client_that_takes_no_cancel(broker):
    channel = broker.confirming()
    queue = broker.queue(channel, arguments=QUORUM | {"x-consumer-timeout": 500})
    put(channel, queue, b"x")
    slow = broker.connect(client_properties={"capabilities": {}}).channel()
    code = None
    try:
        for method, _, _ in slow.consume(queue, inactivity_timeout=10):
            if method is None:
                break
    except ChannelClosedByBroker as closed:
        code = closed.reply_code
    expect(code, 406, "why the channel was closed")
    until(channel.connection, lambda: ready(channel, queue) == 1, "the message to come back")


run()
