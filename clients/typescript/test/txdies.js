// For tx.js: opens a transaction for each key, and kills itself before, during or after their COMMITs.
import { onced } from "../dist/index.js";
import { endpoint, gate, load } from "./support.js";

const [config, moment, ...keys] = process.argv.slice(2);
const pool = new (load("pg").Pool)(JSON.parse(config)), client = onced(endpoint, { budget: 60_000 }), commits = [], ready = gate();
for (const key of keys) {
  client.tx(pool, { key, lease: "5s" }, async (db) => {
    const query = db.query.bind(db);
    db.query = (text, values) => (text === "COMMIT" ? new Promise(() => commits.push(() => query(text)) === keys.length && ready.open()) : query(text, values));
    return (await query("INSERT INTO orders (key) VALUES ($1) RETURNING id", [key])).rows[0].id;
  });
}
await ready;
const sent = moment === "before" ? [] : commits.map((commit) => commit());
if (moment === "after") await Promise.all(sent);
process.kill(process.pid, "SIGKILL");
