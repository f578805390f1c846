"""Topic permissions, rights for dead letters, policies and limits, as the user `clerk` of `features.rs` meets them.

    limits.py amqp://clerk:password@127.0.0.1:5672/%2F
"""

import pika
from pika.exceptions import AMQPConnectionError

from checks import channel_refused, get_all, precondition_failed, put
from program import Wrong, broker_uri, expect, must_end


def connect(virtual_host):
    parameters = pika.URLParameters(broker_uri())
    parameters.virtual_host = virtual_host
    return pika.BlockingConnection(parameters)


def is_over_the_limit(virtual_host, limit):
    try:
        connect(virtual_host)
    except AMQPConnectionError as error:
        said = repr(error)
        expect("530" in said and f"connection limit ({limit}) is reached" in said, True, f"{said} names the limit")
    else:
        raise Wrong(f"a connection to {virtual_host} beyond the limit of {limit} was let in")


def access_refused(what):
    return channel_refused(403, f"ACCESS_REFUSED - {what} in vhost '/' refused for user 'clerk'")


must_end(within_seconds=60)
small = connect("small")
is_over_the_limit("small", 1)
connection = connect("/")
is_over_the_limit("/", 2)

channel = small.channel()
channel.confirm_delivery()
for _ in range(2):
    channel.queue_declare("first", durable=True, arguments={"x-max-length": 5})
put(channel, "first", b"1", b"2", b"3")
expect(get_all(channel, "first"), [b"2", b"3"], "messages under the policy's lower length")
put(channel, "first", b"111", b"222")
expect(get_all(channel, "first"), [b"222"], "messages under the operator policy's limit of bytes")
with precondition_failed("cannot declare queue 'second': queue limit in vhost 'small' (1) is reached"):
    channel.queue_declare("second", durable=True)

channel = connection.channel()
channel.confirm_delivery()
channel.queue_declare("own.news", durable=True, arguments={"x-dead-letter-exchange": "own.dead"})
channel.queue_bind("own.news", "amq.topic", "clerk.#")
channel.basic_publish("amq.topic", "clerk.news", b"x")
expect(get_all(channel, "own.news"), [b"x"], "messages with an allowed key")
with access_refused("write access to topic 'boss.news' in exchange 'amq.topic'"):
    channel.basic_publish("amq.topic", "boss.news", b"x")
with access_refused("read access to topic 'boss.#' in exchange 'amq.topic'"):
    connection.channel().queue_bind("own.news", "amq.topic", "boss.#")

with access_refused("write access to exchange 'other'"):
    connection.channel().queue_declare("own.work", durable=True, arguments={"x-dead-letter-exchange": "other"})
with access_refused("read access to queue 'other'"):
    connection.channel().queue_declare("other", durable=True, arguments={"x-dead-letter-exchange": "own.dead"})
print("the clerk did what it may, and no more")
