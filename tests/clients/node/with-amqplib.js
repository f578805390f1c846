// amqplib: priorities, a headers exchange behind a topic exchange, an alternate exchange, a full queue, and retries
// through a queue with a TTL.

const assert = require("node:assert/strict");
const amqp = require("amqplib");
const { midway, run, signal, unique, uri } = require("./program");

const ORDERS = 40;

run(async () => {
  const connection = await amqp.connect(uri, { noDelay: true });
  const channel = await connection.createConfirmChannel();
  const [front, regions, rest, work, wait] = ["front", "regions", "rest", "work", "wait"].map(unique);
  await channel.assertExchange(rest, "fanout");
  await channel.assertExchange(front, "topic");
  await channel.assertExchange(regions, "headers", { internal: true, alternateExchange: rest });
  await channel.assertQueue(work, { maxPriority: 9, deadLetterExchange: "", deadLetterRoutingKey: wait });
  await channel.assertQueue(wait, { messageTtl: 200, deadLetterExchange: "", deadLetterRoutingKey: work });
  await channel.assertQueue(rest, { maxLength: 1, overflow: "reject-publish", expires: 600_000 });
  await channel.bindExchange(regions, front, "order.*");
  await channel.bindQueue(work, regions, "", { "x-match": "all", region: "eu" });
  await channel.bindQueue(rest, rest, "");

  const publish = (order, region) =>
    new Promise((resolve) => {
      const options = { persistent: true, priority: order % 10, headers: { region } };
      channel.publish(front, "order.new", Buffer.from(`${order}`), options, (nack) => resolve(nack ? "nack" : "ack"));
    });
  const publishHalf = async (first) => {
    const answers = await Promise.all(Array.from({ length: ORDERS / 2 }, (_, n) => publish(first + n, "eu")));
    assert.deepEqual(new Set(answers), new Set(["ack"]));
  };
  assert.equal(await publish(100, "us"), "ack");
  await publishHalf(0);

  // Each order fails once. Midway some are ready, some unsettled, and some on their way round.
  const [seen, done, holding, pastMidway, allDone] = [[], new Set(), signal(), signal(), signal()];
  await channel.prefetch(5);
  await channel.consume(work, async (message) => {
    const order = Number(message.content);
    if (seen.push(order) > 5) {
      holding.fire();
      await pastMidway;
    }
    const deaths = message.properties.headers["x-death"];
    if (!deaths) return channel.nack(message, false, false);
    const history = deaths.map(({ queue, reason, count }) => `${queue} ${reason} ${count}`);
    assert.deepEqual(history, [`${wait} expired 1`, `${work} rejected 1`]);
    channel.ack(message);
    if (done.add(order).size === ORDERS) allDone.fire();
  });
  await holding;
  assert.deepEqual(seen.slice(0, 5), [9, 19, 8, 18, 7]);
  await midway();
  pastMidway.fire();
  // After a kill the broker has to send this again, to the next leader, and the answer must still be a nack.
  const refused = publish(101, "us");
  await publishHalf(ORDERS / 2);
  assert.equal(await refused, "nack");
  await allDone;
  assert.equal(`${(await channel.get(rest, { noAck: true })).content}`, "100");
  await connection.close();
  return `amqplib retried ${ORDERS} orders by dead letters`;
});
