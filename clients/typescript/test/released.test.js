import assert from "node:assert/strict";
import test from "node:test";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent } from "../dist/web.js";
import { corrected, same, written } from "./released.js";
import { load, never, newKey, warnings } from "./support.js";

for (const [name, input] of Object.entries({ ...same, ...corrected })) {
  test(`a record of 946f7a5: ${name}`, async (t) => {
    warnings(t);
    const old = load("./released.json")[name], now = await written(new URL("../dist", import.meta.url), input);
    if (name in same) assert.deepEqual(now, old);
    else assert.deepEqual([now.key, now.operation, now.requestHash === old.requestHash], [old.key, old.operation, false]);
    const cluster = new Cluster();
    const [, { token }] = await cluster.answer("POST", "/v1/namespaces/default/reserve", { ...old, attemptId: newKey() });
    await cluster.answer("POST", "/v1/namespaces/default/commit", { ...old, token });
    assert.deepEqual(await input(cluster.client(), idempotent, never), name.startsWith("POST") ? "paid" : old.response);
  });
}
