// The service of ../service.go, behind the Express middleware.
const { createRequire } = require("node:module");
const { setTimeout: sleep } = require("node:timers/promises");
const express = require("express");
const { Pool } = require("pg");

// The package of a release, or of this version.
const load = createRequire(`${process.env.PACKAGE_TREE}/clients/typescript/package.json`);
const { onced } = load("onced"), { idempotent } = load("onced/express");

const report = (error) => console.error(error.message);
const pool = new Pool({ connectionString: process.env.LEDGER, max: 4 });
pool.on("error", report).on("connect", (db) => db.on("error", report));

async function pay(request, response) {
  const { order, beforeMs, afterMs, copies } = request.body;
  const trouble = request.get("X-Trouble");
  await sleep(beforeMs);
  if (trouble === "before") return response.sendStatus(500);
  const db = await pool.connect().catch(report);
  if (!db) return response.set("Retry-After", "0").sendStatus(429); // certainly not started
  const { rows } = await db.query("SELECT pay($1, $2)", [order, request.get("X-Effect-Id") ?? ""]).finally(() => db.release());
  await sleep(afterMs);
  if (trouble === "after") return response.sendStatus(500);
  response.status(201).set("X-Receipt", rows[0].pay).type("text").send(rows[0].pay.repeat(copies));
}

const client = onced(undefined, { namespace: "typescript" });
const rules = { caller: (request) => request.get("X-Customer"), methods: ["POST", "PUT"], onOmitted: process.env.ON_OMITTED };
const server = express()
  .get("/ready", (request, response) => response.set("X-Package", load.resolve("onced")).end())
  .all("/plain", idempotent(client, rules), express.json(), pay)
  .all("/redriven", idempotent(client, { ...rules, redriveFor: "18h", effectHeader: "X-Effect-Id" }), express.json(), pay)
  .listen(Number(process.env.PORT), "127.0.0.1");

process.on("SIGTERM", () => {
  setInterval(() => server.closeIdleConnections(), 50);
  server.close(() => client.idle().then(() => process.exit()));
});
