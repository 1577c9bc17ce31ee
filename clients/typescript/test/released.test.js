import assert from "node:assert/strict";
import test from "node:test";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent } from "../dist/web.js";
import { inputsWithNewDigest, inputsWithSameDigest, refusedInputs, captureClusterWrites } from "./released.js";
import { requireModule, mustNotRun, newKey, captureWarnings } from "./support.js";

/** These results were stored with a loss. They are now omitted, or stored exactly. */
const NEW_RESPONSES = { "private field": { response: undefined }, "typed array": { response: { $onced: "list", value: [1, -2], as: "Int16Array" } } };

for (const [name, input] of Object.entries({ ...inputsWithSameDigest, ...inputsWithNewDigest })) {
  test(`a record of 946f7a5: ${name}`, async (t) => {
    captureWarnings(t);
    const old = requireModule("./released.json")[name], now = await captureClusterWrites(new URL("../dist", import.meta.url), input);
    if (name in inputsWithSameDigest) assert.deepEqual({ response: undefined, ...now }, { ...old, ...NEW_RESPONSES[name] });
    else assert.deepEqual([now.key, now.operation, now.requestHash === old.requestHash], [old.key, old.operation, false]);
    const cluster = new Cluster();
    const [, { token }] = await cluster.answer("POST", "/v1/namespaces/default/reserve", { ...old, attemptId: newKey() });
    await cluster.answer("POST", "/v1/namespaces/default/commit", { ...old, token });
    assert.deepEqual(await input(cluster.client(), idempotent, mustNotRun), name.startsWith("POST") ? "paid" : old.response);
  });
}

for (const [key, input] of Object.entries(refusedInputs)) {
  test(`a record of 946f7a5 can be read, although its key is refused: ${key}`, async () => {
    const old = requireModule("./released.json")[key], cluster = new Cluster();
    const [, { token }] = await cluster.answer("POST", "/v1/namespaces/default/reserve", { ...old, attemptId: newKey() });
    await cluster.client().commit(key, token, old.response);
    await assert.rejects(input(cluster.client(), idempotent, mustNotRun), { code: "idempotency_key_invalid" });
    assert.equal((await cluster.client().get(key)).response, old.response);
  });
}
