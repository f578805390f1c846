"""Transactions of publishes and settlements. Queues that are declared one after the other lie in different shards."""

from pika.exceptions import ChannelClosedByBroker

from checks import check, ferrymq_only, get_all, get_one, get_until, precondition_failed, put, ready, run
from program import expect

ROOM_FOR_ONE = {"x-max-length": 1, "x-overflow": "reject-publish"}


def transactional(broker):
    channel = broker.channel()
    channel.tx_select()
    return channel


def refusal_of_commit(channel):
    """Commits, and returns the code with which the channel was closed, if it was."""
    try:
        channel.tx_commit()
    except ChannelClosedByBroker as closed:
        return closed.reply_code
    return None


@check
def publishes_appear_in_all_queues_at_the_commit(broker):
    channel, other = transactional(broker), broker.confirming()
    queues = [broker.queue(other) for _ in range(4)]
    for queue in queues:
        put(channel, queue, b"1", b"2")
        expect(ready(channel, queue), 0, "messages before the commit")
        put(other, queue, b"0")
    channel.tx_commit()
    expect([get_all(other, queue) for queue in queues], [[b"0", b"1", b"2"]] * 4, "messages after it")


@check
def a_rollback_drops_publishes_and_the_channel_goes_on(broker):
    channel = transactional(broker)
    queue = broker.queue(channel)
    put(channel, queue, b"dropped")
    channel.tx_rollback()
    channel.tx_commit()
    put(channel, queue, b"kept")
    channel.tx_select()
    channel.tx_commit()
    expect(get_all(channel, queue), [b"kept"], "messages")


@check
def a_message_moves_with_the_commit_and_stays_if_the_channel_closes_before(broker):
    other = broker.confirming()
    source, target = broker.queue(other), broker.queue(other)
    put(other, source, b"moves", b"stays")
    with transactional(broker) as channel:
        for _ in range(2):
            channel.tx_commit()
            method, _, body = get_one(channel, source)
            put(channel, target, body)
            channel.basic_ack(method.delivery_tag)
    expect((get_until(other, source, 1), get_all(other, target)), ([b"stays"], [b"moves"]), "source and target")


@check
def a_rolled_back_ack_leaves_the_message_unsettled(broker):
    channel, other = transactional(broker), broker.confirming()
    queue = broker.queue(other)
    put(other, queue, b"1", b"2")
    first, second = (get_one(channel, queue)[0].delivery_tag for _ in range(2))
    channel.basic_ack(second, multiple=True)
    channel.tx_rollback()
    expect(ready(channel, queue), 0, "messages requeued by the rollback")
    channel.basic_ack(first)
    channel.tx_commit()
    channel.close()
    expect(get_until(other, queue, 1), [b"2"], "messages")


@check
def rejections_take_effect_at_the_commit(broker):
    channel, other = transactional(broker), broker.confirming()
    queue, dead = broker.queue_with_dead_letters(other)
    put(other, queue, b"again", b"dead")
    for requeue in (True, False):
        channel.basic_reject(get_one(channel, queue)[0].delivery_tag, requeue=requeue)
    expect((ready(channel, queue), ready(channel, dead)), (0, 0), "messages before the commit")
    channel.tx_commit()
    expect((get_until(other, queue, 1), get_until(other, dead, 1)), ([b"again"], [b"dead"]), "messages after it")


@check
def returns_come_before_commit_ok(broker):
    channel, returned = transactional(broker), []
    # The inner channel reports a frame as it is read, the outer one only later.
    channel._impl.add_on_return_callback(lambda _, method, __, body: returned.append((method.reply_code, body)))
    channel.basic_publish("", broker.name("nowhere"), b"optional")
    channel.basic_publish("", broker.name("nowhere"), b"mandatory", mandatory=True)
    channel.tx_commit()
    expect(returned, [(312, b"mandatory")], "returns")


@check
def a_transaction_of_megabytes_commits(broker):
    channel = transactional(broker)
    queues, bodies = [broker.queue(channel) for _ in range(2)], [bytes([number]) * 500_000 for number in range(6)]
    for queue in queues:
        put(channel, queue, *bodies)
    channel.tx_commit()
    expect([get_all(channel, queue) == bodies for queue in queues], [True, True], "each queue has all bodies")


@check
def a_full_queue_fails_the_commit(broker):
    channel = transactional(broker)
    queue = broker.queue(channel, arguments=ROOM_FOR_ONE)
    for wanted in (None, 406):
        put(channel, queue, b"x")
        expect(refusal_of_commit(channel), wanted, "the refusal")


@ferrymq_only
def a_refused_part_aborts_the_whole_transaction(broker):
    other = broker.confirming()
    source, free, full = broker.queue(other), broker.queue(other), broker.queue(other, arguments=ROOM_FOR_ONE)
    put(other, full, b"old")
    for targets in ((free, full), (full, free)):
        put(other, source, b"x")
        channel = transactional(broker)
        channel.basic_ack(get_one(channel, source)[0].delivery_tag)
        for target in targets:
            put(channel, target, b"x")
        expect(refusal_of_commit(channel), 406, "the refusal")
        expect((get_until(other, source, 1), get_all(other, free)), ([b"x"], []), "source and the queue with room")
    expect(get_all(other, full), [b"old"], "the full queue")


@check
def a_channel_has_transactions_or_confirms(broker):
    with precondition_failed("cannot switch from tx to confirm mode"):
        transactional(broker).confirm_delivery()
    with precondition_failed("cannot switch from confirm to tx mode"):
        broker.confirming().tx_select()


@check
def commit_and_rollback_need_a_transactional_channel(broker):
    with precondition_failed("channel is not transactional"):
        broker.channel().tx_commit()
    with precondition_failed("channel is not transactional"):
        broker.channel().tx_rollback()


run()
