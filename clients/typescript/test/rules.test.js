// The options of the guards, and the header Onced-Record, in both guards.
import assert from "node:assert/strict";
import test from "node:test";
import { idempotent as forExpress } from "../dist/express.js";
import { Cluster } from "../dist/oncedtest.js";
import { Guard, attemptOf, idempotent as forWeb } from "../dist/web.js";
import { callNamespaceApi, startServer, requireModule, mustNotRun, newClient, newKey, newKeyedRequest, throwing, captureWarnings } from "./support.js";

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

function assertRefused({ status, headers, text }, verdict) {
  const problem = JSON.parse(text);
  assert.deepEqual([status, problem.code, problem.verdict, problem.retryable], [409, "idempotency_duplicate", verdict, false]);
  assert.deepEqual([headers["onced-response-omitted"], headers["idempotent-replayed"]], ["true", undefined]);
  assert.equal(problem.detail.includes("the request has taken effect: do not repeat it with a new key"), verdict === "committed");
}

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

  test(`${name}: a response that was too large is refused, or replayed empty`, async (t) => {
    const logged = captureWarnings(t), client = new Cluster().client(), large = { "Idempotency-Key": newKey() }, empty = { "Idempotency-Key": newKey() };
    const refuses = await guard(t, client, {}, (headers) => (headers["idempotency-key"] === large["Idempotency-Key"] ? "x".repeat(300_000) : ""));
    const replays = await guard(t, client, { onOmitted: "replay" }, mustNotRun);
    await refuses(empty);
    assert.deepEqual([(await refuses(empty)).status, logged], [201, []]);
    assert.equal((await refuses(large)).text.length, 300_000);
    assert.match(logged.join("\n"), /^[^\n]*maxResponseBytes.*encoded bytes.*1 MiB.*gets 409$/);
    const replayed = await replays(large);
    assert.deepEqual([replayed.status, replayed.text], [201, ""]);
    assertRefused(await refuses(large), "committed");
  });

  test(`${name}: a record that lacks a part of its response is refused, for whatever reason`, async (t) => {
    captureWarnings(t);
    const client = await newClient(), { namespace } = client.cluster.nodes;
    const refuses = await guard(t, client, {}, throwing()), replays = await guard(t, client, { onOmitted: "replay" }, mustNotRun);
    t.mock.method(console, "error", () => undefined); // Express logs the handler's error
    for (const [op, outcome, verdict, statusWithReplay] of [
      ["commit", { responseOmitted: true }, "committed", 409],
      ["fail", { responseOmitted: true, errorCode: "http_402" }, "failed", 402],
      ["commit", { response: { status: 201, headers: [] } }, "committed", 201],
      ["fail", { response: { status: 402, headers: [] }, errorCode: "declined" }, "failed", 402],
      ["commit", { response: { client_secret: "pi_1_secret" } }, "committed", 200],
      ["fail", { response: { client_secret: "pi_1_secret" }, errorCode: "declined" }, "failed", 422],
      ["commit", { response: { status: 204, headers: [] } }, "committed", 204],
      ["commit", { response: { status: 204, headers: [["Etag", "1"]] } }, undefined, 204],
    ]) {
      const key = newKey(), headers = { "Idempotency-Key": key };
      await refuses(headers).catch(() => undefined);
      await client.idle();
      await callNamespaceApi("POST", `${namespace}/${op}`, JSON.stringify({ key, token: (await client.get(key)).token, ...outcome }));
      if (verdict) assertRefused(await refuses(headers), verdict);
      else assert.equal((await refuses(headers)).status, 204);
      assert.equal((await replays(headers)).status, statusWithReplay);
    }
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
  for (const rules of [{ keyHeader: "" }, { keyHeader: "a b" }, { keyHeader: ["A", "B"] }, { onOmitted: true }, { keepSentKey: "false" }, { uncertainStatuses: 429 }, { uncertainStatuses: ["429"] }, { uncertainStatuses: [200] }, { releaseStatuses: 403 }, { releaseStatuses: [403], uncertainStatuses: [403] }, probed]) {
    assert.throws(() => forWeb(new Cluster().client(), { caller: () => 7, ...rules }, mustNotRun), /^TypeError: (keyHeader|onOmitted|keepSentKey|uncertainStatuses|releaseStatuses|probe): /);
  }
});

test("a misspelt method or option is refused with the right spelling", () => {
  for (const [rules, remedy] of [
    [{ methods: ["psot", "PUT"] }, /write POST\. /], [{ methods: ["CREATE"] }, /write POST, PUT.*"literal:CREATE"/], [{ methods: [""] }, /empty/],
    [{ uncertain_statuses: [429] }, /write uncertainStatuses$/], [{ releaseStatus: [403] }, /write releaseStatuses$/], [{ keyheader: "X-Key" }, /write keyHeader$/],
  ]) {
    assert.throws(() => forWeb(new Cluster().client(), { caller: "none", ...rules }, mustNotRun), remedy);
  }
});

test("unusual methods that are meant are guarded", () => {
  const guard = new Guard(new Cluster().client(), { caller: "none", methods: ["propfind", "VERSION-CONTROL", "*", "literal:charge", ""], method: "the program's own" });
  assert.deepEqual(["PROPFIND", "PUT", "CHARGE", "GET"].map((method) => guard.guards(method, true)), [true, true, true, false]);
  assert.equal(new Guard(new Cluster().client(), { caller: "none", methods: [] }).guards("POST", true), false);
});
