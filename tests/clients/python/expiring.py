"""Time to live of messages and of queues."""

import time

from pika.exceptions import NackError, UnroutableError

from checks import Inbox, check, get_all, get_one, get_until, let_time_pass, put, ready, run, until
from program import expect

HOUR = 3_600_000


def takes_messages(channel, queue):
    """Returns whether a queue exists. It publishes, because a declaration would count as a use."""
    try:
        channel.basic_publish("", queue, b"x", mandatory=True)
    except UnroutableError:
        return False
    except NackError:  # The queue is just being deleted.
        pass
    return True


@check
def a_message_expires_after_the_ttl_of_its_queue_and_not_before(broker):
    channel = broker.confirming()
    queue, dead = broker.queue_with_dead_letters(channel, {"x-message-ttl": 300})
    started = time.monotonic()
    put(channel, queue, b"x")
    expect(get_until(channel, dead, 1), [b"x"], "dead letters")
    expect(time.monotonic() - started > 0.29, True, "it lived for its TTL")
    expect(get_all(channel, queue), [], "messages left")


@check
def an_expired_message_is_dropped_without_a_dead_letter_exchange(broker):
    channel = broker.confirming()
    queue = broker.queue(channel)
    put(channel, queue, b"brief", expiration="50")
    put(channel, queue, b"lasting")
    until(channel.connection, lambda: ready(channel, queue) == 1, "the message to expire")
    expect(get_all(channel, queue), [b"lasting"], "messages left")


@check
def the_lower_of_ttl_and_expiration_counts(broker):
    channel = broker.confirming()
    for ttl, expiration in ((50, HOUR), (HOUR, 50)):
        queue, dead = broker.queue_with_dead_letters(channel, {"x-message-ttl": ttl})
        put(channel, queue, b"x", expiration=str(expiration))
        expect(get_until(channel, dead, 1), [b"x"], f"dead letters with TTL {ttl} and expiration {expiration}")


@check
def a_message_expires_only_at_the_head_and_is_never_delivered_late(broker):
    channel = broker.confirming()
    queue, dead = broker.queue_with_dead_letters(channel)
    put(channel, queue, b"lasting", expiration=str(HOUR))
    put(channel, queue, b"brief", expiration="20")
    let_time_pass(broker, 100)
    expect((ready(channel, queue), ready(channel, dead)), (2, 0), "messages and dead letters")
    expect(get_all(channel, queue), [b"lasting"], "messages delivered")
    expect(get_until(channel, dead, 1), [b"brief"], "dead letters")


@check
def a_ttl_of_zero_delivers_to_a_waiting_consumer_and_expires_what_comes_back(broker):
    channel = broker.confirming()
    queue, dead = broker.queue_with_dead_letters(channel, {"x-message-ttl": 0})
    put(channel, queue, b"nobody waits")
    expect(get_until(channel, dead, 1), [b"nobody waits"], "dead letters")
    inbox = Inbox(broker.channel(), queue)
    put(channel, queue, b"awaited")
    expect(inbox.wait_for(1).bodies, [b"awaited"], "deliveries")
    let_time_pass(broker, 100)
    expect(get_all(channel, dead), [], "dead letters while the message is unsettled")
    inbox.channel.close()
    expect(get_until(channel, dead, 1), [b"awaited"], "dead letters after it came back")


@check
def a_consumer_sees_the_expiration(broker):
    channel = broker.confirming()
    queue = broker.queue(channel)
    put(channel, queue, b"x", expiration=str(HOUR))
    expect(get_one(channel, queue)[1].expiration, str(HOUR), "expiration")


@check
def consumers_declarations_and_gets_keep_a_queue_and_publishes_do_not(broker):
    channel = broker.confirming()
    expires = {"x-expires": 2000}
    consumed = broker.queue(channel, arguments=expires)
    inbox = Inbox(channel, consumed)
    declared, polled = broker.queue(channel, arguments=expires), broker.queue(channel, arguments=expires)
    unused, dead = broker.queue_with_dead_letters(channel, expires)

    def use_the_others_until_gone(queue):
        channel.queue_declare(declared, durable=True, arguments=expires)
        channel.basic_get(polled)
        return not takes_messages(channel, queue)

    put(channel, declared, b"kept")
    until(channel.connection, lambda: use_the_others_until_gone(unused), "the unused queue to expire")
    expect(get_all(channel, dead), [], "dead letters of an expired queue")
    expect(takes_messages(channel, consumed), True, "the queue with a consumer exists")
    channel.basic_cancel(inbox.tag)
    until(channel.connection, lambda: use_the_others_until_gone(consumed), "the queue to expire after its consumer")
    expect(get_all(channel, declared), [b"kept"], "messages of the queue that was declared again and again")


run()
