// The service of orm.py, with Drizzle.
const { createServer } = require("node:http");
const { json } = require("node:stream/consumers");
const { setTimeout: sleep } = require("node:timers/promises");
const { drizzle } = require("drizzle-orm/node-postgres");
const { bigint, bigserial, pgTable } = require("drizzle-orm/pg-core");
const { InFlight, NotStarted, OncedError, Unavailable, Uncertain, Unrecorded, onced } = require("onced");
const { Pool } = require("pg");

const report = (error) => console.error(error.message);
const db = drizzle(new Pool({ connectionString: process.env.LEDGER }).on("error", report));
const ledger = pgTable("ledger", { line: bigserial({ mode: "number" }), order: bigint("order_id", { mode: "number" }) });
const client = onced(undefined, { namespace: "orm" });

/** Returns the status, headers and body that a guard would give. */
async function pay(key, payment, trouble) {
  let replayed = true;
  const paid = (receipt, outcome) => [201, { "X-Receipt": receipt, "Onced-Outcome": outcome, "Idempotent-Replayed": replayed }, receipt.repeat(payment.copies)];
  try {
    return paid(await client.tx(db, { key, operation: "pay", request: payment }, async (tx) => {
      replayed = false;
      await sleep(payment.beforeMs);
      if (trouble === "before") throw new Error("trouble before the effect");
      const [{ line }] = await tx.insert(ledger).values({ order: payment.order }).returning();
      await sleep(payment.afterMs);
      if (trouble === "after") throw new Error("trouble after the effect");
      return `order ${payment.order} line ${line};`;
    }), "committed");
  } catch (error) {
    const problem = JSON.stringify({ code: error.code, detail: error.message });
    replayed = false;
    if (error instanceof Unrecorded && error.value) return paid(error.value, "unrecorded");
    if (error instanceof Uncertain) return [409, error.redriveUntil ? { "Retry-After": 1 } : {}, problem];
    if ([InFlight, NotStarted, Unavailable, Unrecorded].some((kind) => error instanceof kind)) return [503, {}, problem];
    report(error);
    return [error instanceof OncedError ? 422 : 500, {}, problem];
  }
}

createServer(async (request, response) => {
  const { "x-customer": customer, "idempotency-key": key, "x-trouble": trouble } = request.headers;
  const payment = await json(request).catch(() => undefined);
  const [status, headers, body] = payment ? await pay(`${customer}:${key}`, payment, trouble) : [request.method === "GET" ? 200 : 503, {}, ""];
  response.writeHead(status, headers).end(body);
}).listen(Number(process.env.PORT), "127.0.0.1");

process.on("SIGTERM", () => process.exit()); // calls that it cuts off are settled by their retries
