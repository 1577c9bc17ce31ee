// 5,000 calls at once, in a process that may open 256 files, run once each and are committed.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import https from "node:https";
import { tmpdir } from "node:os";
import test from "node:test";
import { promisify } from "node:util";
import { startProxy, newKey, nodeArgsForScript } from "./support.js";

const execFileAsync = promisify(execFile);

async function runCallBurst(count, endpoints, options, call = {}) {
  const job = nodeArgsForScript(`
    import { appendFileSync } from "node:fs";
    const client = onced(${JSON.stringify(endpoints)}, { budget: 120_000, settleTimeout: 120_000, ...${JSON.stringify(options)} });
    let runs = 0;
    const pay = (i) => client.once({ key: "${newKey()}:" + i, ...${JSON.stringify(call)} }, () => (appendFileSync("/dev/null", "paid"), runs++, i));
    const all = async () => (await Promise.all(Array.from({ length: ${count} }, (_, i) => pay(i)))).filter((result, i) => result === i).length;
    console.log(await all(), await all(), runs);`);
  const { stdout } = await execFileAsync("sh", ["-c", 'ulimit -n 256 && exec "$@"', "sh", process.execPath, ...job]);
  assert.equal(stdout, `${count} ${count} ${count}\n`);
}

test("a burst of calls runs once each with the default options", () => runCallBurst(5000));

test("a burst of calls that would wait for a duplicate runs once each", () => runCallBurst(5000, undefined, {}, { wait: "1m" }));

test("a burst of calls runs once each without batches", () => runCallBurst(1000, undefined, { batch: false }));

test("a burst of calls runs once each with TLS and a token file", async (t) => {
  const dir = await mkdtemp(`${tmpdir()}/onced-`), [caFile, keyFile, tokenFile] = ["ca.crt", "ca.key", "token"].map((name) => `${dir}/${name}`);
  t.after(() => rm(dir, { recursive: true }));
  await execFileAsync("openssl", ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1", "-out", caFile, "-keyout", keyFile]);
  await writeFile(tokenFile, "secret");
  const keys = { cert: await readFile(caFile), key: await readFile(keyFile) }, tokens = new Set();
  const { url } = await startProxy(t, ({ headers }, pass) => {
    tokens.add(headers.authorization);
    delete headers.authorization;
    return pass();
  }, (listener) => https.createServer(keys, listener));
  await runCallBurst(5000, url.replace("http:", "https:"), { caFile, tokenFile });
  assert.deepEqual([...tokens], ["Bearer secret"]);
});
