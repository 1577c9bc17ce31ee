// Where writes go: in the shared cases, and with the three nodes at ONCED_ENDPOINTS.
import assert from "node:assert/strict";
import test from "node:test";
import { onced, version } from "../dist/index.js";
import { requireModule, newKey } from "./support.js";

for (const { name, endpoints, discovery, steps } of requireModule("../../vectors/leader.json").cases) {
  test(name, async (t) => {
    let now = 1000, step, calls;
    t.mock.method(performance, "now", () => now);
    const record = { key: "some-key", status: "cancelled" }, nodes = ["n1", "n2", "n3"].map((id) => ({ id, httpAddress: id }));
    const client = onced(endpoints, {
      discovery,
      async fetch(url, { method }) {
        const { host } = new URL(url);
        calls.push({ method, host });
        if (host === step.down) throw new Error("down");
        if (host === step.far) now += 20;
        const headers = { "Onced-Node": `n${host === "lb" ? 1 + (calls.length % 2) : host[1]}`, "Onced-Leader": step.leader ?? "n3" };
        if (host === step.busy) return Response.json({ status: 503, code: "overloaded", applied: "no" }, { status: 503, headers });
        return Response.json({ ...record, outcome: "cancelled", record, nodes }, { headers });
      },
    });

    for (step of steps) {
      [now, calls] = [now + 1000 * (step.after ?? 0), []];
      for (let i = 0; i < (step.writes ?? 20); i++) {
        await client.cancel(record.key, "test");
        await client.idle();
      }

      assert.equal(calls.findLast(({ method }) => method === "POST").host, step.last);
      assert.deepEqual(calls.filter(({ method, host }) => step.unasked?.includes(host) || (method === "POST" && step.unwritten?.includes(host))), []);
      if (step.reads) {
        await client.get(record.key);
        assert.deepEqual(calls.at(-1), { method: "GET", host: step.reads });
      }
    }
  });
}

test("from every real node, writes find the leader", async () => {
  for (const endpoint of process.env.ONCED_ENDPOINTS.split(",")) {
    let led = 0, agent;
    const client = onced(endpoint, {
      async fetch(url, init) {
        const answer = await fetch(url, init);
        agent = init.headers["User-Agent"];
        if (init.method === "POST") led = answer.headers.get("Onced-Node") === answer.headers.get("Onced-Leader") ? led + 1 : 0;
        return answer;
      },
    });
    for (const deadline = Date.now() + 90_000; led < 5; await client.cancel(newKey(), "test")) assert.ok(Date.now() < deadline);
    assert.deepEqual([agent, version], [`onced-typescript/${version}`, requireModule("../package.json").version]);
  }
});
