"""Which arguments and properties are accepted, and the sentences that refuse the others."""

import pika

from checks import QUORUM, channel_refused, check, connection_refused, get_all, precondition_failed, put, ready, run
from fields import INTEGERS, integer
from program import expect

MAX_TTL = 315_360_000_000


def declaration_is_refused(broker, arguments, sentence):
    """The declaration must fail with this sentence, where QUEUE stands for the queue, and must create nothing."""
    connection, name = broker.connect(), broker.name("queue")
    with precondition_failed(sentence.replace("QUEUE", f"queue '{name}' in vhost '/'")):
        connection.channel().queue_declare(name, durable=True, arguments=arguments)
    with channel_refused(404, f"NOT_FOUND - no queue '{name}' in vhost '/'"):
        connection.channel().queue_declare(name, passive=True)


def is_invalid(broker, key, value, why, others=None):
    declaration_is_refused(broker, {key: value} | (others or {}), f"invalid arg '{key}' for QUEUE: {why}")


@check
def a_number_may_have_any_width(broker):
    channel = broker.confirming()
    for kind in INTEGERS:
        queue = broker.queue(channel, arguments={"x-max-length": integer(kind, 1)})
        channel.queue_declare(queue, durable=True, arguments={"x-max-length": 1})
        put(channel, queue, b"1", b"2")
        expect(get_all(channel, queue), [b"2"], f"messages with a length of type {kind}")


@check
def text_is_no_number(broker):
    for key in ("x-message-ttl", "x-expires", "x-max-length", "x-max-length-bytes", "x-max-priority"):
        is_invalid(broker, key, "1", '"expected integer, got longstr"')


@check
def numbers_have_bounds(broker):
    for key in ("x-message-ttl", "x-expires", "x-max-length", "x-max-length-bytes"):
        is_invalid(broker, key, -1, "{value_negative,-1}")
    for key in ("x-message-ttl", "x-expires"):
        broker.queue(broker.channel(), arguments={key: MAX_TTL})
        is_invalid(broker, key, MAX_TTL + 1, f"{{value_too_large,{MAX_TTL + 1}}}")
    is_invalid(broker, "x-expires", 0, "{value_zero,0}")
    is_invalid(broker, "x-max-priority", 256, "{max_value_exceeded,256}")


@check
def unknown_words_are_refused(broker):
    is_invalid(broker, "x-overflow", "spill", "invalid_overflow")
    is_invalid(broker, "x-dead-letter-strategy", "twice", "invalid_dlx_strategy", QUORUM)
    is_invalid(broker, "x-single-active-consumer", "yes", "{unacceptable_type,longstr}")
    is_invalid(broker, "x-queue-type", "x", "\"unsupported queue type 'x'\"")


@check
def a_dead_letter_exchange_is_text_and_its_key_needs_it(broker):
    key = "x-dead-letter-exchange"
    declaration_is_refused(broker, {key: 1}, f"invalid type 'signedint' for arg '{key}' in QUEUE")
    is_invalid(broker, "x-dead-letter-routing-key", "key", "routing_key_but_no_dlx_defined")


@check
def arguments_that_only_tune_have_no_effect(broker):
    channel = broker.confirming()
    for arguments in (
        {"x-queue-type": "classic", "x-queue-mode": "lazy", "x-queue-version": 2, "x-queue-leader-locator": "balanced"},
        QUORUM | {"x-max-in-memory-length": 1, "x-max-in-memory-bytes": 1},
    ):
        queue = broker.queue(channel, arguments=arguments)
        put(channel, queue, b"1", b"2")
        expect(get_all(channel, queue), [b"1", b"2"], f"messages with {arguments}")


@check
def a_queue_is_declared_again_only_with_equal_arguments(broker):
    for key in ("x-message-ttl", "x-max-length", "x-max-priority"):
        for current, received, difference in (
            ({key: 1}, {key: 2}, "received '2' but current is '1'"),
            ({key: 1}, {}, "received none but current is the value '1' of type 'signedint'"),
            ({}, {key: 1}, "received the value '1' of type 'signedint' but current is none"),
        ):
            channel = broker.channel()
            queue = broker.queue(channel, arguments=current)
            channel.queue_declare(queue, durable=True, arguments=current | {"note": "unknown, so not compared"})
            with precondition_failed(f"inequivalent arg '{key}' for queue '{queue}' in vhost '/': {difference}"):
                channel.queue_declare(queue, durable=True, arguments=received)


@check
def a_quorum_queue_is_durable_and_neither_exclusive_nor_auto_delete(broker):
    for fault, flags in (
        ("non-durable", {"durable": False}),
        ("exclusive-owner", {"durable": True, "exclusive": True}),
        ("auto-delete", {"durable": True, "auto_delete": True}),
    ):
        name = broker.name("queue")
        with precondition_failed(f"invalid property '{fault}' for queue '{name}' in vhost '/'"):
            broker.channel().queue_declare(name, arguments=QUORUM, **flags)


@check
def a_passive_declaration_compares_nothing(broker):
    channel = broker.channel()
    queue = broker.queue(channel, arguments={"x-max-length": 1})
    found = channel.queue_declare(queue, passive=True, exclusive=True, auto_delete=True, arguments={"x-max-length": 2})
    expect(found.method.queue, queue, "the queue")


@check
def an_exclusive_durable_queue_can_be_declared_again(broker):
    channel = broker.channel()
    queue = broker.queue(channel, exclusive=True, durable=True)
    for durable in (True, False):
        expect(channel.queue_declare(queue, exclusive=True, durable=durable).method.queue, queue, "the queue")


@check
def an_expiration_is_digits(broker):
    queue = broker.queue(broker.channel())
    for expiration, why in (("x", "no_integer"), ("-1", "{value_negative,-1}")):
        with precondition_failed(f"invalid expiration '{expiration}': {why}"):
            put(broker.confirming(), queue, b"x", expiration=expiration)
    expect(ready(broker.channel(), queue), 0, "messages")


@check
def cc_and_bcc_are_arrays(broker):
    for header in ("CC", "BCC"):
        with precondition_failed(f'invalid message: {{unacceptable_type_in_header,"{header}",longstr}}'):
            put(broker.confirming(), "anywhere", b"x", headers={header: "copy"})


@check
def x_match_is_one_of_four_words(broker):
    with precondition_failed('Invalid x-match field value <<"x">>; expected all, any, all-with-x, or any-with-x'):
        broker.bound_queue(broker.channel(), "amq.headers", arguments={"x-match": "x"})


@check
def immediate_closes_the_connection(broker):
    channel = broker.channel()
    with connection_refused(540, "NOT_IMPLEMENTED - immediate=true"):
        # pika has no parameter for it.
        channel._impl._send_method(pika.spec.Basic.Publish(immediate=True), (pika.BasicProperties(), b"x"))
        channel.basic_qos()


@check
def a_prefetch_size_closes_the_connection(broker):
    with connection_refused(540, "NOT_IMPLEMENTED - prefetch_size!=0 (1)"):
        broker.channel().basic_qos(prefetch_size=1)


@check
def recover_without_requeue_closes_the_connection(broker):
    why = "recover with requeue=false is not supported; use requeue=true" if broker.is_ferrymq() else "requeue=false"
    with connection_refused(540, f"NOT_IMPLEMENTED - {why}"):
        broker.channel().basic_recover(requeue=False)


@check
def a_number_of_replicas_is_positive(broker):
    is_invalid(broker, "x-quorum-initial-group-size", 0, "{value_zero,0}", QUORUM)
    is_invalid(broker, "x-initial-cluster-size", 0, "{value_zero,0}", {"x-queue-type": "stream"})


@check
def a_connection_goes_on_after_its_secret_is_updated(broker):
    channel = broker.confirming()
    channel.connection.update_secret(broker.parameters.credentials.password, "it was renewed")
    expect(ready(channel, broker.queue(channel)), 0, "messages of a new queue")


run()
