// What both programs need: the broker's address, a deadline, and the pause midway.

const { randomUUID } = require("node:crypto");

exports.uri = process.argv[2];

/** Returns a name that nobody else uses. */
exports.unique = (what) => `${what}-${randomUUID().slice(0, 8)}`;

/** Returns a promise that is fulfilled by its own `fire`. */
exports.signal = () => {
  let fire;
  const fired = new Promise((resolve) => (fire = resolve));
  return Object.assign(fired, { fire });
};

/** Says that work is in flight, and waits for a line or the end of the input: the test may kill a broker now. */
exports.midway = () => {
  console.log("<midway>");
  return new Promise((resolve) => process.stdin.once("data", resolve).once("end", resolve));
};

/** Runs a program, and ends the process with its outcome. */
exports.run = async (main) => {
  setTimeout(() => {
    throw new Error("not done after 90 s");
  }, 90_000);
  console.log(await main());
  process.exit(0);
};
