// The options of the guards, and the header Onced-Record, in both guards.
import assert from "node:assert/strict";
import test from "node:test";
import { idempotent as forExpress } from "../dist/express.js";
import { Cluster } from "../dist/oncedtest.js";
import { attemptOf, idempotent as forWeb } from "../dist/web.js";
import { startServer, requireModule, mustNotRun, newKey, newKeyedRequest, captureWarnings } from "./support.js";

/** Each returns a function that posts with these headers. `handler` gets the headers and the attempt, and returns the body. */
const guards = {
  async web(_, client, rules, handler) {
    const guarded = forWeb(client, { caller: "none", ...rules }, (sent) => new Response(handler(Object.fromEntries(sent.headers), attemptOf(sent)), { status: 201 }));
    return async (headers) => {
      const answer = await guarded(new Request(newKeyedRequest("").url, { method: "POST", headers }));
      return { status: answer.status, headers: Object.fromEntries(answer.headers), text: await answer.text() };
    };
  },
  async express(t, client, rules, handler) {
    const app = requireModule("express")().post("/pay", forExpress(client, { caller: "none", ...rules }), (sent, response) => response.status(201).end(handler(sent.headers, attemptOf(sent))));
    const post = await startServer(t, app);
    return (headers) => post([], { headers });
  },
};

for (const [name, guard] of Object.entries(guards)) {
  test(`${name}: keyHeader names the key, and the record is the same as with the usual header`, async (t) => {
    const logged = captureWarnings(t), client = new Cluster().client(), key = newKey();
    const usual = await guard(t, client, {}, () => "paid"), post = await guard(t, client, { keyHeader: "paypal-request-id" }, mustNotRun);
    await usual({ "Idempotency-Key": key });
    assert.equal((await post({ "PayPal-Request-Id": key, "Idempotency-Key": newKey() })).text, "paid");
    const missing = await post({ "Idempotency-Key": key });
    assert.deepEqual([missing.status, /Paypal-Request-Id/.test(missing.text), logged], [400, true, []]);
  });

  test(`${name}: a key in another header is warned of once`, async (t) => {
    const logged = captureWarnings(t), post = await guard(t, new Cluster().client(), { keyRequired: false }, () => "paid");
    for (const header of ["X-Request-Id", "X-Idempotency-Key", "X-Idempotency-Key", "PayPal-Request-Id", "idempotence_token"]) assert.equal((await post({ [header]: "secret" })).status, 201);
    await post({ "Idempotency-Key": newKey(), "Repeatability-Request-ID": "secret" });
    assert.deepEqual(logged.map((line) => /POST \/pay .*not guarded.*keyHeader: "(.*)"/.exec(line)[1]), ["X-Idempotency-Key", "Paypal-Request-Id", "Idempotence_token"]);
    assert.doesNotMatch(logged.join(), /secret/);
  });

  test(`${name}: a response that was too large is replayed empty, or refused`, async (t) => {
    const logged = captureWarnings(t), client = new Cluster().client(), large = { "Idempotency-Key": newKey() }, empty = { "Idempotency-Key": newKey() };
    const replays = await guard(t, client, {}, (headers) => (headers["idempotency-key"] === large["Idempotency-Key"] ? "x".repeat(70_000) : ""));
    const refuses = await guard(t, client, { onOmitted: "refuse" }, mustNotRun);
    await replays(empty);
    assert.deepEqual([(await refuses(empty)).status, logged], [201, []]);
    assert.equal((await replays(large)).text.length, 70_000);
    assert.match(logged.join("\n"), /^[^\n]*maxResponseBytes.*onOmitted[^\n]*$/);
    const replayed = await replays(large), refused = await refuses(large), { code, verdict, retryable } = JSON.parse(refused.text);
    assert.deepEqual([replayed.status, replayed.text], [201, ""]);
    assert.deepEqual([refused.status, code, verdict, retryable], [409, "idempotency_duplicate", "committed", false]);
    assert.deepEqual([refused.headers["onced-response-omitted"], refused.headers["idempotent-replayed"]], ["true", undefined]);
  });

  test(`${name}: Onced-Record comes only from the guard`, async (t) => {
    captureWarnings(t);
    for (const redriveFor of [undefined, "1h"]) {
      const tell = (headers, { key }) => JSON.stringify([key, headers["onced-record"], headers.onced_record]);
      const post = await guard(t, new Cluster().client(), { caller: () => 7, redriveFor }, tell);
      const [key, ...seen] = JSON.parse((await post({ "Idempotency-Key": newKey(), "Onced-Record": "forged", Onced_Record: "forged" })).text);
      assert.match(key, /^caller:/);
      assert.deepEqual(seen, [redriveFor ? key : null, null]);
    }
  });
}

test("options that cannot work are refused at once", () => {
  const probed = { keyHeader: "X-Key", effectHeader: "x-key", redriveFor: "1h", probe: { ask: mustNotRun } };
  for (const rules of [{ keyHeader: "" }, { keyHeader: "a b" }, { keyHeader: ["A", "B"] }, { onOmitted: true }, { keepSentKey: "false" }, { uncertainStatuses: 429 }, { uncertainStatuses: ["429"] }, { uncertainStatuses: [200] }, probed]) {
    assert.throws(() => forWeb(new Cluster().client(), { caller: () => 7, ...rules }, mustNotRun), /^TypeError: (keyHeader|onOmitted|keepSentKey|uncertainStatuses|probe): /);
  }
});
