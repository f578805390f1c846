// A NestJS microservice and its client: requests by direct reply-to, events with priorities, manual acknowledgements,
// and a second service for dead letters.

require("reflect-metadata");
const assert = require("node:assert/strict");
const { Controller, Module } = require("@nestjs/common");
const { NestFactory } = require("@nestjs/core");
const nest = require("@nestjs/microservices");
const { lastValueFrom, of, toArray } = require("rxjs");
const { midway, run, signal, unique, uri } = require("./program");

const transport = (options) => ({ transport: nest.Transport.RMQ, options: { urls: [uri], ...options } });

/** Starts a service. Decorators are called as functions, so that no compiler is needed. */
async function serve(controller, patterns, options) {
  const { prototype } = controller;
  for (const [method, pattern] of Object.entries(patterns)) {
    nest.Payload()(prototype, method, 0);
    nest.Ctx()(prototype, method, 1);
    pattern(method)(prototype, method, Object.getOwnPropertyDescriptor(prototype, method));
  }
  Controller()(controller);
  class Service {}
  Module({ controllers: [controller] })(Service);
  const service = await NestFactory.createMicroservice(Service, { ...transport(options), logger: ["error", "warn"] });
  await service.listen();
  return service;
}

const ack = (context) => context.getChannelRef().ack(context.getMessage());
const [placed, holding, pastMidway, died] = [[], signal(), signal(), signal()];

class Orders {
  placed(priority, context) {
    placed.push(priority);
    ack(context);
  }

  async price(count, context) {
    holding.fire();
    await pastMidway;
    ack(context);
    if (count < 0) throw new nest.RpcException("a count is not negative");
    return 40 * count;
  }

  track(order, context) {
    ack(context);
    return of(`${order} packed`, `${order} sent`);
  }

  broken(_, context) {
    context.getChannelRef().nack(context.getMessage(), false, false);
  }
}

class DeadLetters {
  broken(order, context) {
    died.fire([order, context.getMessage().properties.headers["x-first-death-reason"]]);
  }
}

run(async () => {
  const { EventPattern: event, MessagePattern: request } = nest;
  const [queue, dead] = ["orders", "dead"].map(unique);
  const queueOptions = { maxPriority: 9, messageTtl: 600_000, deadLetterExchange: "", deadLetterRoutingKey: dead };
  const client = nest.ClientProxyFactory.create(transport({ queue, queueOptions, persistent: true }));
  for (const priority of [1, 9, 5]) {
    await lastValueFrom(client.emit("placed", new nest.RmqRecordBuilder(priority).setOptions({ priority }).build()));
  }
  const patterns = { placed: event, price: request, track: request, broken: event };
  const orders = await serve(Orders, patterns, { queue, queueOptions, noAck: false, prefetchCount: 1 });
  const deadLetters = await serve(DeadLetters, { broken: event }, { queue: dead });

  const counts = Array.from({ length: 20 }, (_, n) => n + 1);
  const price = (count) => lastValueFrom(client.send("price", count));
  const early = counts.slice(0, 10).map(price);
  await holding;
  assert.deepEqual(placed, [9, 5, 1]);
  await midway();
  pastMidway.fire();
  const prices = await Promise.all([...early, ...counts.slice(10).map(price)]);
  assert.deepEqual(prices, counts.map((count) => 40 * count));
  await assert.rejects(price(-1), { message: "a count is not negative" });
  assert.deepEqual(await lastValueFrom(client.send("track", 7).pipe(toArray())), ["7 packed", "7 sent"]);
  await lastValueFrom(client.emit("broken", 8));
  assert.deepEqual(await died, [8, "rejected"]);
  await Promise.all([client, orders, deadLetters].map((each) => each.close()));
  return `NestJS answered ${counts.length} requests and dead-lettered an event`;
});
