// A slow node gets no further connections. The time is virtual, and the node is a function.
import assert from "node:assert/strict";
import test from "node:test";
import { Connections } from "../dist/connections.js";

/** Returns a node, with `offer`, which makes the tries { after, ...message } and returns how long each has taken. */
function fakeNodeWithVirtualTime(t) {
  const timers = new Set(), node = { takes: 200, broken: false, active: 0, most: 0, sent: [] };
  let clock = 0;
  t.mock.method(performance, "now", () => clock);
  t.mock.method(globalThis, "clearTimeout", (timer) => timers.delete(timer));
  t.mock.method(globalThis, "setTimeout", (run, ms) => {
    const timer = { run, at: clock + ms };
    timers.add(timer);
    return timer;
  });
  const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

  async function respond({ body, parked }) {
    node.sent.push(clock);
    node.most = Math.max(node.most, ++node.active);
    await pause(node.takes + parked);
    node.active--;
    if (node.broken) throw new Error("the connection broke");
    return { status: 200, head: {}, body: { results: JSON.parse(body).operations?.map(() => ({ status: 200, body: {} })) } };
  }
  const connections = new Connections((message) => ({ response: respond(message), stop() {} }), 64, () => true);

  async function call({ after = 0, ...message }) {
    await pause(after);
    const began = clock;
    await connections.exchange({ op: "reserve", body: '{"key":"k"}', parked: 0, limit: 5000, deadline: clock + 10_000, ...message }).catch(() => {});
    return clock - began;
  }

  node.offer = async (tries) => {
    node.most = 0;
    const took = Promise.all(tries.map(call));
    while (timers.size) {
      const next = [...timers].reduce((first, timer) => (timer.at < first.at ? timer : first));
      timers.delete(next);
      clock = next.at;
      next.run();
      await new Promise(setImmediate);
      await new Promise(setImmediate); // a batch queue waits for one turn after it has delivered responses
    }
    return took;
  };
  return node;
}

const triesAtIntervals = (ms, count) => Array.from({ length: count }, (_, i) => ({ after: ms * i }));

test("only a node that stays slow gets more connections", async (t) => {
  const node = fakeNodeWithVirtualTime(t);
  await node.offer(triesAtIntervals(70, 70));
  assert.equal(node.most, 1);
  await node.offer(triesAtIntervals(70, 500));
  assert.equal(Math.max(...(await node.offer(triesAtIntervals(70, 70)))), 200);
  node.broken = true;
  await node.offer([{}]);
  node.broken = false;
  await node.offer(triesAtIntervals(70, 70));
  assert.equal(node.most, 1);
});

test("a stalled node gets a request now and then, for its replays", async (t) => {
  const node = Object.assign(fakeNodeWithVirtualTime(t), { takes: 4000 });
  await node.offer(triesAtIntervals(5, 250));
  assert.deepEqual(node.sent, [0, 500, 1000, 1500]);
});

test("a try with a short timeout queues for a quarter of it, also behind one with a long timeout", async (t) => {
  const node = Object.assign(fakeNodeWithVirtualTime(t), { takes: 4000 });
  await node.offer([{}, { after: 20 }, { after: 100, limit: 200 }]);
  assert.deepEqual(node.sent, [0, 150]);
});

test("full batches and other kinds do not wait", async (t) => {
  const node = fakeNodeWithVirtualTime(t), large = { after: 20, op: "commit", body: JSON.stringify({ key: "k".repeat(16_000) }) };
  await node.offer([...triesAtIntervals(0, 1 + 2 * 128), { op: "commit" }, { op: "extend" }, ...Array(6).fill(large)]);
  assert.deepEqual(node.sent.slice(0, 6), [0, 0, 0, 0, 0, 20]);
});

test("a duplicate that waits at the node holds nobody back", async (t) => {
  assert.deepEqual(await fakeNodeWithVirtualTime(t).offer([{ parked: 20_000 }, { after: 20 }]), [20_200, 200]);
});
