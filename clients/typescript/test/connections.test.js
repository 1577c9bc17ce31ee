// Connections to the nodes.
import assert from "node:assert/strict";
import { mkdtemp, rm, utimes, writeFile } from "node:fs/promises";
import https from "node:https";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import test from "node:test";
import { rootCertificates } from "node:tls";
import { onced } from "../dist/index.js";
import { httpsTransportWithCertificates } from "../dist/nodehttp.js";

test("calls share one pool and one TLS context, until the certificates change", async (t) => {
  const dir = await mkdtemp(`${tmpdir()}/onced-`), file = `${dir}/ca.crt`, agents = new Set();
  t.after(() => rm(dir, { recursive: true }));
  t.mock.method(https, "request", (_, { agent }) => {
    agents.add(agent);
    throw new Error("not sent");
  });
  syncBuiltinESMExports();
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const send = httpsTransportWithCertificates(file), call = () => send({ base: "https://onced.test", path: "/" }).response;
  await assert.rejects(call(), /ENOENT.*ca\.crt/);
  await writeFile(file, rootCertificates[0]);
  for (const [changed, pools] of [[1, 1], [1, 1], [2, 2]]) {
    now += 1000;
    await utimes(file, changed, changed);
    await Promise.all(Array.from({ length: 20 }, () => assert.rejects(call(), /not sent/)));
    assert.equal(agents.size, pools);
  }
  for (const agent of agents) assert.ok(agent.options.secureContext);
});

test("a try that times out says so", async () => {
  const fetch = (_, { signal }) => new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  await assert.rejects(onced("http://onced.test", { fetch, budget: 10 }).get("order-0001"), /onced.test: no response in time/);
});
