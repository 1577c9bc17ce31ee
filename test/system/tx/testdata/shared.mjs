// For shared_test.go: calls tx for each key. The test judges the records.
import { createRequire } from "node:module";
import { Failed, NotReplayable, Unrecorded, onced } from "../../../../clients/typescript/dist/index.js";

const { Pool } = createRequire(import.meta.url)("pg"), [endpoint, ...keys] = process.argv.slice(2);
const client = onced(endpoint, { discovery: false }), pool = new Pool({ connectionString: process.env.ONCED_TEST_POSTGRES, options: "-c search_path=gotx" });
const values = { nothing: undefined, numbers: [1e21, 1e-7], text: `\0'"<${"é".repeat(30_000)}`, tags: [new Set([1n]), { $onced: 1 }] };
values.omitted = [];
values.omitted.push(values.omitted);

for (const key of keys) {
  await client.tx(pool, { key, operation: "place", request: key }, async (db) => {
    await db.query("SELECT nextval('runs')");
    const [verdict, value] = key.split(".");
    if (verdict === "failed") throw new Failed("declined", values[value]);
    return values[value];
  }).catch((e) => {
    if (![Failed, NotReplayable, Unrecorded].some((kind) => e instanceof kind)) throw e;
  });
}
await pool.end();
