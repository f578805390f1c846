// The console in Chromium. An argument selects the checks whose names contain it.

const assert = require("node:assert/strict");
const { close, eventually, inspect, newPage, problems } = require("./browser");
const shop = require("./shop");

const MARKUP = `"'></title></textarea></pre><img data-injected src=x onerror=alert(1)>&amp;/../${"w".repeat(80)}`;

let page, channel;

const of = (path, name) => `${path}?${new URLSearchParams({ vhost: "/", name })}`;
const says = async (pattern, on = page) => assert.match(await on.locator("main").innerText(), pattern);
const navigating = (on, act) => Promise.all([on.waitForEvent("load"), act()]);
const click = (role, name) => navigating(page, () => page.getByRole(role, { name, exact: true }).first().click());
const visit = async (path, status = 200) => assert.equal((await page.goto(path)).status(), status, path);

async function fill(queue, bodies, options) {
  await channel.assertQueue(queue, options);
  for (const body of bodies) channel.sendToQueue(queue, Buffer.from(body));
  await channel.waitForConfirms();
}

const holds = (queue, bodies) =>
  eventually(async () => {
    const found = await shop.api("POST", `queues/%2F/${queue}/get`, { count: 10, ackmode: "ack_requeue_true" });
    assert.deepEqual({ [queue]: found.map((message) => message.payload) }, { [queue]: bodies });
  });

/** Selects the first message of a queue, and asks for an action on it. */
async function selectFirst(queue, verb) {
  await visit(of("/messages", queue));
  await page.getByLabel("Select message").first().check();
  await click("button", `${verb}…`);
}

async function tabTo(on, target) {
  for (let presses = 0; !(await target.and(on.locator(":focus")).count()); presses++) {
    assert(presses < 80, `Tab does not reach ${target}`);
    await on.keyboard.press("Tab");
  }
}

const enter = (on) => navigating(on, () => on.keyboard.press("Enter"));

async function signIn(on, password = "guest") {
  await on.locator("[name=user]:focus").waitFor();
  await on.keyboard.type("guest");
  await on.keyboard.press("Tab");
  await on.keyboard.type(password);
  await enter(on);
}

const PAGES = {
  exchanges: "/exchanges",
  exchange: of("/exchange", "orders"),
  publish: of("/publish", "orders"),
  purge: of("/queue/purge", "reports"),
  users: "/users",
  policies: "/policies",
  find: "/find?q=invoices",
  connections: "/connections",
  messages: of("/messages", "invoices.dead"),
  topics: "/topics",
  topic: of("/topic", "visits"),
  cluster: "/cluster",
  audit: "/audit",
  // These come last, when their charts have something to show.
  queues: "/queues",
  queue: of("/queue", "invoices"),
  stuck: of("/queue", "emails"),
  overview: "/",
};

const checks = {
  ...Object.fromEntries(
    Object.entries(PAGES).map(([name, path]) => [`page ${name}`, () => visit(path).then(() => inspect(page, name))]),
  ),

  async "page missing"() {
    await visit(of("/queue", "nowhere"), 404);
    await inspect(page, "missing");
  },

  async "page login"() {
    const stranger = await newPage();
    await stranger.goto("/");
    await signIn(stranger, "wrong");
    await says(/password is wrong/, stranger);
    await inspect(stranger, "login");
    await stranger.close();
  },

  async "a queue says why it is stuck"() {
    const sentences = {
      reports: /Nobody (consumes|has consumed)/,
      emails: /hold all that their prefetch allows.* Channel 1 of mailer-3 holds 10 messages/,
      shipping: /More comes in than goes out/,
      refunds: /Nothing has been published/,
      invoices: /Messages are flowing/,
    };
    for (const [queue, sentence] of Object.entries(sentences)) {
      await eventually(() => visit(of("/queue", queue)).then(() => says(sentence)));
    }
  },

  async "a search finds a dead letter"() {
    await visit(of("/messages", "invoices.dead"));
    await page.getByLabel("Body contains").fill("88103");
    await click("button", "Search");
    assert.equal(await page.getByLabel("Select message").count(), 1);
    await click("link", /^#\d+/);
    await says(/rejected in invoices[^]*"id": 88103/);
    await inspect(page, "message");
  },

  async "a retry reaches only the queue where the message died"() {
    await fill("labels.dead", []);
    await fill("labels", [], { deadLetterExchange: "", deadLetterRoutingKey: "labels.dead" });
    await fill("bystander", []);
    for (const queue of ["labels", "bystander"]) await channel.bindQueue(queue, "amq.fanout", "");
    channel.publish("amq.fanout", "", Buffer.from("a"));
    await channel.waitForConfirms();
    channel.reject(await channel.get("labels"), false);
    await holds("labels.dead", ["a"]);
    await selectFirst("labels.dead", "Retry");
    await click("button", "Retry");
    await says(/You retried 1 message\./);
    await Promise.all([holds("labels", ["a"]), holds("bystander", ["a"]), holds("labels.dead", [])]);
  },

  async "messages are moved, copied and deleted"() {
    await fill("returns", ["a", "b", "c"]);
    await fill("parked", []);
    for (const [verb, left, arrived] of [["Move", "bc", "a"], ["Copy", "bc", "ab"], ["Delete", "c", "ab"]]) {
      await selectFirst("returns", verb);
      if (verb !== "Delete") await page.getByLabel("To the queue").fill("parked");
      if (verb === "Move") await inspect(page, "move");
      await click("button", verb);
      await says(/You \w+ 1 message\./);
      await Promise.all([holds("returns", [...left]), holds("parked", [...arrived])]);
    }
  },

  async "a queue is published to, purged and deleted"() {
    await fill("drafts", []);
    await visit(of("/queue", "drafts"));
    await click("link", "Publish…");
    await page.locator("[name=body]").fill("two\nlines");
    await click("button", "Publish");
    await holds("drafts", ["two\nlines"]);
    await click("link", "Purge…");
    await click("button", "Purge");
    await holds("drafts", []);
    await click("link", "Delete queue…");
    await inspect(page, "delete");
    await click("button", "Delete");
    await visit(of("/queue", "drafts"), 404);
  },

  async "a connection is closed with a reason"() {
    const client = await shop.connect("refunds-4");
    await client.consume("refunds", () => {});
    let told;
    client.connection.on("close", (error) => (told = error));
    await visit("/connections");
    await click("link", "refunds-4");
    await inspect(page, "connection");
    await click("link", "Close…");
    await page.getByLabel("Reason").fill("it hangs");
    await inspect(page, "close");
    await click("button", "Close");
    await eventually(() => assert.match(String(told), /320.*it hangs/));
  },

  async "the script refreshes a page and adds keys"() {
    await fill("tail", []);
    await visit(`${of("/messages", "tail")}&order=live`);
    await fill("tail", ["just arrived"]);
    await page.getByText("just arrived").waitFor();
    await page.keyboard.type("jx");
    assert(await page.getByLabel("Select message").isChecked());
    await page.keyboard.type("/shipp");
    await enter(page);
    await says(/shipping/);
  },

  async "the keyboard is enough, without the script"() {
    await fill("typed", ["a", "b"]);
    const plain = await newPage({ javaScriptEnabled: false });
    await plain.goto(of("/messages", "typed"));
    await signIn(plain);
    await tabTo(plain, plain.getByLabel("Select message").last());
    await plain.keyboard.press("Space");
    for (const name of ["Delete…", "Delete", "Sign out"]) {
      await tabTo(plain, plain.getByRole("button", { name, exact: true }));
      await enter(plain);
    }
    await holds("typed", ["a"]);
    await plain.goto("/");
    await says(/Sign in/, plain);
    await plain.close();
  },

  async "markup in names and bodies stays text"() {
    const client = await shop.connect(MARKUP);
    await client.assertExchange(MARKUP, "direct");
    await client.assertQueue(MARKUP, { arguments: { [MARKUP]: MARKUP } });
    await client.bindQueue(MARKUP, MARKUP, MARKUP);
    client.publish(MARKUP, MARKUP, Buffer.from(MARKUP), { contentType: "text/html", headers: { [MARKUP]: MARKUP } });
    await client.waitForConfirms();
    const encoded = encodeURIComponent(MARKUP);
    await shop.api("PUT", `policies/%2F/${encoded}`, { pattern: "^none$", definition: { "max-length": 1 } });
    const lists = ["/queues", "/exchanges", "/connections", "/policies", "/audit", `/find?q=${encoded}`];
    await page.setViewportSize({ width: 390, height: 900 });
    for (const path of [...lists, ...["/exchange", "/publish", "/queue", "/messages"].map((path) => of(path, MARKUP))]) {
      await visit(path);
      await says(/<img data-injected/);
      assert.equal(await page.locator("[data-injected]").count(), 0, path);
      assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${path} scrolls sideways`);
    }
    await click("link", /^#\d+/);
    assert.equal(await page.locator("pre").textContent(), MARKUP);
    await inspect(page, "markup");
  },
};

async function main() {
  await shop.open();
  [page, channel] = await Promise.all([newPage(), shop.connect("back-office-1")]);
  await visit("/");
  await signIn(page);
  const selected = Object.entries(checks).filter(([name]) => name.includes(process.argv[2] ?? ""));
  assert(selected.length > 0, "no check has such a name");
  for (const [name, check] of selected) {
    console.time(name);
    await check().catch((error) => problems.add(`${name}, at ${page.url()}: ${error.stack}`));
    console.timeEnd(name);
  }
}

async function end(problem) {
  if (problem) problems.add(problem);
  console.log(problems.size ? [...problems].join("\n") : "the console passed every check");
  await close();
  process.exit(problems.size ? 1 : 0);
}

setTimeout(end, 480_000, "not done after 8 minutes");
main().then(end, (error) => end(error.stack));
