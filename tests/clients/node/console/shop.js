// A little shop at work, with the troubles that the console is to explain.

const assert = require("node:assert/strict");
const amqp = require("amqplib");

const urls = process.env.MANAGEMENT_URLS.split(" ");
const uris = process.env.AMQP_URIS.split(" ");
const CUSTOMERS = ["Ada Okafor", "Jonas Weber", "Mei Tanaka", "Lucía Romero", "Sam Patel"];

/** Calls the API at another broker than the browser's. */
async function api(method, path, body) {
  const headers = { authorization: `Basic ${btoa("guest:guest")}`, "content-type": "application/json" };
  const response = await fetch(`${urls[1]}/api/${path}`, { method, headers, body: JSON.stringify(body) });
  const text = await response.text();
  assert(response.ok, `${method} ${path} gave ${response.status}: ${text}`);
  return text && JSON.parse(text);
}

let connected = 0;

/** Connects a program to the next broker, and returns its channel. */
async function connect(name) {
  const connection = await amqp.connect(uris[connected++ % uris.length], { clientProperties: { connection_name: name } });
  const channel = await connection.createConfirmChannel();
  await channel.prefetch(10);
  return channel;
}

async function open() {
  const checkout = await connect("checkout-1");
  await checkout.assertExchange("orders", "topic");
  await checkout.assertExchange("orders.dead", "fanout");
  await checkout.assertQueue("invoices.dead");
  await checkout.bindQueue("invoices.dead", "orders.dead", "");
  const keys = { invoices: "order.*", shipping: "order.*", emails: "order.eu", reports: "#", refunds: "refund.*" };
  for (const [queue, key] of Object.entries(keys)) {
    const deadLetterExchange = queue === "invoices" ? "orders.dead" : undefined;
    await checkout.assertQueue(queue, { deadLetterExchange, arguments: { "x-queue-type": "quorum" } });
    await checkout.bindQueue(queue, "orders", key);
  }
  await api("PUT", "policies/%2F/bounded", { pattern: "^(emails|reports)$", definition: { "max-length": 100000 } });
  await api("PUT", "users/on-call", { password: "open sesame", tags: "monitoring" });
  await api("PUT", "permissions/%2F/on-call", { configure: "", write: "", read: ".*" });

  const serve = async (name, queue, handle = (channel, message) => channel.ack(message)) => {
    const channel = await connect(name);
    await channel.consume(queue, (message) => handle(channel, message), { consumerTag: `${queue}-worker` });
  };
  await serve("payments-2", "payments");
  await serve("analytics-1", "visits-0");
  await serve("mailer-3", "emails", () => {});
  await serve("warehouse-1", "shipping", (channel, message) => setTimeout(() => channel.ack(message), 2000));
  await serve("billing-7", "invoices", (channel, message) =>
    message.fields.deliveryTag <= 8 ? channel.reject(message, false) : channel.ack(message),
  );

  let id = 88100;
  const order = () => {
    const region = ++id % 3 ? "eu" : "us";
    const body = { id, customer: CUSTOMERS[id % 5], total: (((id * 3701) % 20000) + 499) / 100, currency: "EUR" };
    const options = { persistent: true, contentType: "application/json", messageId: `order-${id}`, headers: { region } };
    const routes = { orders: `order.${region}`, "order-created": `paid.${region}`, visits: `visitor-${id}` };
    for (const route of Object.entries(routes)) checkout.publish(...route, Buffer.from(JSON.stringify(body)), options);
  };
  for (let n = 0; n < 30; n++) order();
  await checkout.waitForConfirms();
  setInterval(() => [1, 2, 3].forEach(order), 250);
}

module.exports = { api, connect, open, url: urls[0] };
