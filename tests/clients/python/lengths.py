"""Maximum lengths, and what a full queue does."""

from pika.exceptions import NackError

from checks import check, get_all, get_one, get_until, put, run
from program import expect


def is_taken(channel, key, body, exchange=""):
    """Publishes, and returns whether the answer was an ack."""
    try:
        channel.basic_publish(exchange, key, body)
    except NackError:
        return False
    return True


@check
def a_full_queue_drops_its_head(broker):
    channel = broker.confirming()
    queue, dead = broker.queue_with_dead_letters(channel, {"x-max-length": 2})
    put(channel, queue, b"1", b"2", b"3", b"4")
    expect(get_all(channel, queue), [b"3", b"4"], "messages")
    for wanted in (b"1", b"2"):
        _, properties, body = get_one(channel, dead)
        expect((body, properties.headers["x-first-death-reason"]), (wanted, "maxlen"), "dead letter")


@check
def only_bodies_count_as_bytes(broker):
    channel = broker.confirming()
    queue = broker.queue(channel, arguments={"x-max-length-bytes": 10})
    put(channel, queue, b"11111", b"22222", b"33333", headers={"ballast": "x" * 100})
    expect(get_all(channel, queue), [b"22222", b"33333"], "messages")


@check
def a_queue_of_length_zero_keeps_nothing(broker):
    channel = broker.confirming()
    queue, dead = broker.queue_with_dead_letters(channel, {"x-max-length": 0})
    put(channel, queue, b"x")
    expect((get_until(channel, dead, 1), get_all(channel, queue)), ([b"x"], []), "dead letters and messages")


@check
def unsettled_messages_do_not_count(broker):
    channel = broker.confirming()
    for overflow in ("drop-head", "reject-publish"):
        queue = broker.queue(channel, arguments={"x-max-length": 2, "x-overflow": overflow})
        put(channel, queue, b"1", b"2")
        get_one(channel, queue)
        put(channel, queue, b"3")
        expect(get_all(channel, queue), [b"2", b"3"], f"messages with {overflow}")


@check
def reject_publish_nacks_each_attempt_until_there_is_room(broker):
    channel = broker.confirming()
    for limit in ("x-max-length", "x-max-length-bytes"):
        queue, dead = broker.queue_with_dead_letters(channel, {limit: 2, "x-overflow": "reject-publish"})
        answers = [is_taken(channel, queue, body) for body in (b"1", b"2", b"3", b"3")]
        expect(answers, [True, True, False, False], f"acks with {limit}")
        expect(get_all(channel, queue), [b"1", b"2"], "messages")
        expect(is_taken(channel, queue, b"3"), True, "an ack once there is room")
        expect(get_all(channel, dead), [], "dead letters")


@check
def reject_publish_dlx_also_dead_letters_what_it_refuses(broker):
    channel = broker.confirming()
    queue, dead = broker.queue_with_dead_letters(channel, {"x-max-length": 1, "x-overflow": "reject-publish-dlx"})
    expect([is_taken(channel, queue, body) for body in (b"1", b"2")], [True, False], "acks")
    _, properties, body = get_one(channel, dead)
    expect((body, properties.headers["x-first-death-reason"]), (b"2", "maxlen"), "dead letter")
    expect(get_all(channel, queue), [b"1"], "messages")


@check
def one_full_queue_makes_a_nack_and_the_others_keep_the_message(broker):
    channel = broker.confirming()
    exchange = broker.exchange(channel, "fanout")
    full = broker.queue(channel, arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    channel.queue_bind(full, exchange)
    other = broker.bound_queue(channel, exchange)
    expect([is_taken(channel, "", body, exchange) for body in (b"1", b"2")], [True, False], "acks")
    expect((get_all(channel, full), get_until(channel, other, 2)), ([b"1"], [b"1", b"2"]), "messages")


@check
def drop_head_with_priorities_drops_the_most_urgent(broker):
    channel = broker.confirming()
    queue = broker.queue(channel, arguments={"x-max-length": 2, "x-max-priority": 9})
    for priority in (1, 9, 5):
        put(channel, queue, b"%d" % priority, priority=priority)
    expect(get_all(channel, queue), [b"5", b"1"], "messages")


run()
