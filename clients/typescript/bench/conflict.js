// For how long a conflict over many order lines holds the event loop, and what a call without a conflict costs the client.
// The cluster is in memory. Usage: node clients/typescript/bench/conflict.js [LINES [CALLS [DIST]]]
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";

const [lineCount = "100", callCount = "5000", folder] = process.argv.slice(2);
const dist = folder ? pathToFileURL(resolve(folder)) : new URL("../dist", import.meta.url);
const { Cluster } = await import(`${dist}/oncedtest.js`);

const addedFields = Array.from({ length: 12 }, (_, i) => `option${i}`);
const client = new Cluster().client();

class Line {
  /** @param {number} number */
  constructor(number) {
    this.sku = `sku-${number}`;
    this.quantity = 1;
    for (const name of addedFields) this[name] = null;
  }
}

/** @type {(amount: number) => object} */
const order = (amount) => ({ amount, lines: Array.from({ length: Number(lineCount) }, (_, i) => new Line(i)) });

/** @type {(key: string, request: unknown) => Promise<unknown>} */
const pay = (key, request) => client.once({ key, operation: "pay", request, addedFields }, () => "paid");

/** @type {(work: () => Promise<unknown>) => Promise<number>} */
async function longestHold(work) {
  let longest = 0, last = performance.now();
  const turn = () => {
    longest = Math.max(longest, performance.now() - last);
    last = performance.now();
    next = setImmediate(turn);
  };
  let next = setImmediate(turn);
  await work();
  clearImmediate(next);
  return Math.max(longest, performance.now() - last);
}

/** @returns {Promise<void>} */
async function conflict() {
  const got = await pay("order:conflict", order(11)).catch((error) => error.code);
  if (got !== "idempotency_key_conflict") throw new Error(`another amount got ${got}`);
}

/** @type {(name: string, request: unknown, calls: number) => Promise<number>} */
async function microsecondsPerCall(name, request, calls) {
  const before = process.cpuUsage();
  for (let i = 0; i < calls; i++) await pay(`order:${name}:${i}`, request);
  const { user, system } = process.cpuUsage(before);
  return (user + system) / calls;
}

await pay("order:conflict", order(10));
console.log(`a conflict over ${lineCount} lines held the event loop for ${(await longestHold(conflict)).toFixed(1)} ms`);
for (const [name, request] of Object.entries({ small: { id: 7, amount: 10 }, plain: JSON.parse(JSON.stringify(order(10))), classes: order(10) })) {
  await microsecondsPerCall(`${name}-warm`, request, Math.ceil(Number(callCount) / 5));
  console.log(`a call with the request "${name}": ${(await microsecondsPerCall(name, request, Number(callCount))).toFixed(0)} µs of processor time`);
}
