// The benchmark's callers in TypeScript. languages.go describes the argument and the output.
import { randomUUID } from "node:crypto";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const { onced } = await import(`${process.env.CLIENT_TREE}/clients/typescript/dist/index.js`);

/** @type {{guard?: "onced" | "powertools", redis?: string, callers: number, replayed: number, padding: string, document: string}} */
const job = JSON.parse(process.argv[2]);
/** @type {string[]} */
const runs = [];

/** @returns {string} */
const freshKey = () => `order:${randomUUID().slice(0, 34)}`;

/** @type {(key: string) => string} */
function work(key) {
  runs.push(key);
  return key + job.padding;
}

/** @typedef {{guarded(key: string): Promise<string>, close(): Promise<void>}} Guard */

/** @returns {Guard} */
function byOnced() {
  const client = onced(), request = JSON.parse(job.document || "null");
  /** @type {Guard["guarded"]} */
  const withDocument = async (key) => (await client.once({ key, request }, () => [work(key), request]))[0];
  return { guarded: request ? withDocument : (key) => client.once({ key }, () => work(key)), close: () => client.idle() };
}

/** @returns {Promise<Guard>} */
async function byPowertools() {
  const load = createRequire(import.meta.url);
  const { IdempotencyConfig, makeIdempotent } = load("@aws-lambda-powertools/idempotency");
  const { CachePersistenceLayer } = load("@aws-lambda-powertools/idempotency/cache");
  const client = await load("@redis/client").createClient({ url: `redis://${job.redis}` }).connect();
  const config = new IdempotencyConfig({ lambdaContext: { getRemainingTimeInMillis: () => 30_000 } });
  return { guarded: makeIdempotent(work, { persistenceStore: new CachePersistenceLayer({ client }), config }), close: () => client.close() };
}

const guard = job.guard === "powertools" ? await byPowertools() : byOnced();

/** @type {(key: string) => Promise<void>} */
async function call(key) {
  const got = await guard.guarded(key);
  if (got !== key + job.padding) throw new Error(`a wrong answer for ${key}: ${got}`);
}

/** @returns {Promise<() => string>} */
async function keysOfACaller() {
  const keys = Array.from({ length: job.replayed }, freshKey);
  for (const key of keys) await call(key);
  let n = 0;
  return keys.length > 0 ? () => keys[n++ % keys.length] : freshKey;
}

/** @type {(end: number, nextKey: () => string, latencies: number[]) => Promise<void>} */
async function callUntil(end, nextKey, latencies) {
  for (let began = performance.now(); began < end; began = performance.now()) {
    await call(nextKey());
    latencies.push(performance.now() - began);
  }
}

const callers = await Promise.all(Array.from({ length: job.callers }, keysOfACaller));
for await (const line of createInterface({ input: process.stdin })) {
  const seconds = Number(line);
  runs.length = 0;
  /** @type {number[]} */
  const latenciesMs = [];
  const cpu = process.cpuUsage();
  const began = performance.now();
  await Promise.all(callers.map((nextKey) => callUntil(began + seconds * 1000, nextKey, latenciesMs)));
  const { user, system } = process.cpuUsage(cpu);
  const took = { seconds: (performance.now() - began) / 1000, cpuSeconds: (user + system) / 1e6 };
  if (runs.length > 0) await call(runs[runs.length - 1]); // read back
  if (runs.length !== (job.replayed > 0 ? 0 : latenciesMs.length)) {
    throw new Error(`the work ran ${runs.length} times in ${latenciesMs.length} calls`);
  }
  console.log(JSON.stringify({ ...took, latenciesMs }));
}
await guard.close();
