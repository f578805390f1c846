"""The RPC pattern of aio-pika: results, errors, returned calls, and expired ones, which a headers exchange routes."""

import asyncio
import uuid

import aio_pika
from aio_pika.exceptions import MessageProcessError
from aio_pika.patterns import RPC

from program import broker_uri, expect, midway, must_end


async def failure_of(call):
    (outcome,) = await asyncio.gather(call, return_exceptions=True)
    return type(outcome)


async def endpoint(connection):
    channel = await connection.channel()
    await channel.set_qos(prefetch_count=4)
    return await RPC.create(channel, exclusive=True)


async def main(serving, calling):
    server, caller = await endpoint(serving), await endpoint(calling)
    method = f"divide-{uuid.uuid4().hex[:8]}"
    called, past_midway = asyncio.Event(), asyncio.Event()

    async def divide(*, number, by):
        called.set()
        await past_midway.wait()
        return number // by

    def call(number, by, **options):
        return asyncio.create_task(caller.call(method, {"number": number, "by": by}, **options))

    expect(await failure_of(call(1, 1)), MessageProcessError, "a call of a method that does not exist")
    await server.register(method, divide, durable=True)
    calls = [call(2 * number, 2, expiration=600) for number in range(20)]
    await called.wait()
    await asyncio.to_thread(midway)
    past_midway.set()
    calls += [call(2 * number, 2) for number in range(20, 40)]
    expect(await asyncio.gather(*calls), list(range(40)), "results")
    expect(await failure_of(call(1, 0)), ZeroDivisionError, "a call that fails")
    await server.unregister(divide)
    expect(await failure_of(call(1, 1, expiration=0.1)), asyncio.TimeoutError, "a call that nobody takes")
    await caller.close()
    await server.close()


async def connected(uri):
    async with await aio_pika.connect_robust(uri) as serving, await aio_pika.connect_robust(uri) as calling:
        await main(serving, calling)


must_end(within_seconds=90)
asyncio.run(connected(broker_uri()))
print("aio-pika got 40 results and three kinds of failure")
