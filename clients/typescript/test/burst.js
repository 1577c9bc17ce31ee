// 5,000 calls at once, in a process that may open 256 files, run once each and are committed.
// It uses the cluster of ONCED_ENDPOINTS, with ONCED_CA_FILE and ONCED_TOKEN if they are set.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import test from "node:test";
import { promisify } from "node:util";
import { newKey, program } from "./support.js";

for (const [count, options, more] of [[5000, {}, {}], [5000, {}, { wait: "1m" }], [1000, { batch: false }, {}]]) {
  test(`${count} calls with ${JSON.stringify({ ...options, ...more })}`, async () => {
    const job = program(`
      import { appendFileSync } from "node:fs";
      const client = onced(undefined, { budget: 120_000, settleTimeout: 120_000, ...${JSON.stringify(options)} });
      let runs = 0;
      const pay = (i) => client.once({ key: "${newKey()}:" + i, ...${JSON.stringify(more)} }, () => (appendFileSync("/dev/null", "paid"), runs++, i));
      const burst = async () => (await Promise.all(Array.from({ length: ${count} }, (_, i) => pay(i)))).filter((result, i) => result === i).length;
      console.log(await burst(), await burst(), runs);`);
    const { stdout } = await promisify(execFile)("sh", ["-c", 'ulimit -n 256 && exec "$@"', "sh", process.execPath, ...job]);
    assert.equal(stdout, `${count} ${count} ${count}\n`);
  });
}
