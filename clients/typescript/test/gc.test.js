// A finished request is garbage for the next young collection. Otherwise each one is moved to the old generation.
import assert from "node:assert/strict";
import test from "node:test";
import { setImmediate } from "node:timers/promises";
import v8 from "node:v8";
import vm from "node:vm";
import { idempotent } from "../dist/express.js";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent as guarded } from "../dist/web.js";
import { startServer, requireModule, newKey, newKeyedRequest } from "./support.js";

v8.setFlagsFromString("--expose-gc");
const collectGarbage = vm.runInNewContext("gc");

const BALLAST_BYTES = 1_000_000;
const newBallast = () => Array.from({ length: 25 }, () => new Array(BALLAST_BYTES / 25 / 8).fill(0.5));

/** send makes a request to which its handler attaches ballast. */
async function assertBallastIsFreed(send) {
  const growth = [];
  for (let i = 0; i < 21; i++) {
    const before = process.memoryUsage().heapUsed;
    assert.equal((await send()).status, 200);
    await setImmediate();
    collectGarbage({ type: "minor" });
    collectGarbage({ type: "minor" });
    growth.push(process.memoryUsage().heapUsed - before);
  }
  const median = growth.sort((a, b) => a - b)[10];
  assert.ok(median < BALLAST_BYTES / 2, `${median} bytes of each request survive, with ${BALLAST_BYTES} of ballast`);
}

for (const name of ["express", "express4"]) {
  test(`${name}: a finished request is freed`, async (t) => {
    const app = requireModule(name)(), post = await startServer(t, app);
    app.post("/pay", idempotent(new Cluster().client(), { caller: "none" }), (incoming, response) => {
      incoming.ballast = newBallast();
      response.end();
    });
    await assertBallastIsFreed(() => post(newKey()));
  });
}

const honoKeepsRequests = process.env.ONCED_FRAMEWORKS === "oldest" && "Hono 4.0 keeps them until a full collection, also without a guard";

test("Hono: a finished request is freed", { skip: honoKeepsRequests }, async () => {
  const pay = guarded(new Cluster().client(), { caller: "none" }, (_, context) => {
    context.set("ballast", newBallast());
    return context.text("paid");
  });
  const app = new (requireModule("hono").Hono)().post("*", (context) => pay(context.req.raw, context));
  await assertBallastIsFreed(() => app.fetch(newKeyedRequest(newKey())));
});
