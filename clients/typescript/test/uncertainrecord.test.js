// An uncertain record names its request: the key as it was sent, the request's id, and what came back.
import assert from "node:assert/strict";
import test from "node:test";
import { idempotent as forExpress } from "../dist/express.js";
import { Uncertain } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { attemptOf, idempotent as forWeb } from "../dist/web.js";
import { startServer, requireModule, newClient, newKey, newKeyedRequest, throwing, captureWarnings } from "./support.js";

/** Each returns a function that posts, and returns the record. `handler` returns a status. */
const guards = {
  async web(_, client, { caller, ...rules }, handler = () => 507) {
    let stored;
    const who = caller && ((sent) => caller(Object.fromEntries(sent.headers)));
    const guarded = forWeb(client, { caller: who ?? "none", ...rules }, (sent) => ((stored = attemptOf(sent).key), new Response("card 4242", { status: handler() })));
    return async (key, headers) => {
      await guarded(newKeyedRequest(key, { headers })).catch(() => undefined);
      await client.idle();
      return client.get(stored);
    };
  },
  async express(t, client, { caller, ...rules }, handler = () => 507) {
    let stored;
    const guard = forExpress(client, { caller: caller ? (sent) => caller(sent.headers) : "none", ...rules });
    const app = requireModule("express")().set("env", "test").post("/pay", guard, (sent, response) => ((stored = attemptOf(sent).key), response.status(handler()).end("card 4242")));
    const post = await startServer(t, app);
    return async (key, headers) => {
      await post(key, { headers });
      await client.idle();
      return client.get(stored);
    };
  },
};
const userIdFromHeaders = (headers) => headers["x-user-id"];
const annHeaders = { "X-User-Id": "ann" };

class BankError extends Error {}

for (const [name, guard] of Object.entries(guards)) {
  test(`${name}: the sent key is kept where the stored one is a digest`, async (t) => {
    const logged = captureWarnings(t), secret = "sk_0123456789";
    for (const [rules, key, headers, want] of [
      [{ caller: userIdFromHeaders }, "order-7001", annHeaders, "order-7001"],
      [{ caller: userIdFromHeaders }, "order-7001", { ...annHeaders, Authorization: `Bearer ${secret}` }, "order-7001"],
      [{}, "order 7/\xc3\xa9", {}, "order 7/é"],
      [{}, "order-7001", {}, undefined],
      [{ caller: userIdFromHeaders, keepSentKey: false }, "order-7001", annHeaders, undefined],
      [{ caller: (sent) => sent["x-api-key"] }, "order-7001", { "X-Api-Key": secret }, undefined],
      [{ caller: (sent) => `shop:${sent.authorization.slice(7)}` }, "order-7001", { Authorization: `Bearer ${secret}` }, undefined],
      [{ caller: (sent) => /s=(\w+)/.exec(sent.cookie)[1] }, "order-7001", { Cookie: `theme=dark; s=${secret}` }, undefined],
      [{ caller: (sent) => sent["x-api-key"], keepSentKey: true }, "order-7001", { "X-Api-Key": secret }, "order-7001"],
    ]) {
      logged.length = 0;
      const post = await guard(t, new Cluster().client(), rules);
      assert.equal((await post(key, headers)).sentKey, want, `${rules.caller} ${key}`);
      if (want) assert.ok(!logged.join().includes(want), logged.join());
    }
  });

  test(`${name}: the record has the id that proxies log, and never the key or the caller`, async (t) => {
    captureWarnings(t);
    const client = await newClient(), isNew = /^[\da-f]{32}$/;
    for (const [rules, headers, want] of [
      [{}, { "X-Correlation-Id": "c-1", "X-Request-Id": "r-1" }, /^c-1$/],
      [{}, { "X-Request-Id": "r-1" }, /^r-1$/],
      [{}, { "X-Correlation-Id": "c".repeat(129), "X-Request-Id": "r-1" }, /^r-1$/],
      [{}, { "X-Request-Id": "r\xe9" }, isNew],
      [{ keyHeader: "x-request-id" }, { "X-Request-Id": "order-7001" }, isNew],
      [{ keyHeader: "X-Correlation-ID" }, { "X-Correlation-Id": "order-7002", "X-Request-Id": "r-1" }, /^r-1$/],
      [{ caller: (sent) => sent["x-request-id"] }, { "X-Request-Id": "bob" }, isNew],
    ]) {
      const post = await guard(t, client, { caller: userIdFromHeaders, ...rules });
      assert.match((await post(newKey(), { ...annHeaders, ...headers })).correlationId, want);
    }
  });

  test(`${name}: the reason names the status or the error's type, and no text`, async (t) => {
    captureWarnings(t);
    const client = await newClient();
    for (const [handler, want] of [[() => 507, /\b507\b/], [() => 429, /\b429\b/], [throwing(new BankError("card 4242")), /BankError/]]) {
      const post = await guard(t, client, { uncertainStatuses: [429] }, handler), { doubtReason } = await post(newKey());
      assert.match(doubtReason, want);
      assert.doesNotMatch(doubtReason, /4242/);
    }
  });
}

test("the reason of a function's doubt names the timeout or the error's type, and no text", async () => {
  const client = await newClient(), text = "card 4242";
  for (const [error, want] of [
    [new BankError(text), "BankError"], [text, "string"], [null, "object"], [Object.assign(Object.create(null), { text }), "an error"],
    [Object.assign(new Error(text), { name: text }), "Error"], [new DOMException(text, "AbortError"), "AbortError"],
    [new DOMException(text, "TimeoutError"), "a timeout (TimeoutError)"],
    [new TypeError(text, { cause: Object.assign(new Error(text), { code: "ETIMEDOUT" }) }), "a timeout (TypeError, caused by Error)"],
  ]) {
    const key = newKey();
    await assert.rejects(client.once({ key }, throwing(error)), Uncertain);
    await client.idle();
    assert.equal((await client.get(key)).doubtReason, `the work ended with ${want}`);
  }
});

test("a wrapped function keeps its key's text only if asked to, and until the key is settled", async () => {
  const client = await newClient();
  for (const [keepSentKey, text, want] of [
    [undefined, "pay:ann@example.com", undefined], [true, "pay:bob@example.com", "pay:bob@example.com"], [true, "pay:7001", undefined], [true, "😀".repeat(300), "😀".repeat(255)],
  ]) {
    const pay = client.wrap(throwing(), { key: () => text, operation: "pay", keepSentKey, correlationId: ({ id }) => id });
    const { key, token } = await pay({ id: "r-1" }).catch((e) => e);
    await client.idle();
    const { sentKey, correlationId } = await client.get(key);
    assert.deepEqual([sentKey, correlationId], [want, "r-1"]);
    await client.commit(key, token);
    assert.equal((await client.get(key)).sentKey, undefined);
  }
});

test("a sent key or an id that the API would refuse fails no call", async (t) => {
  const logged = captureWarnings(t), client = await newClient();
  for (const text of ["a\nb", "\ud800", "x".repeat(2 << 20), 7]) assert.equal(await client.once({ key: newKey(), sentKey: text, correlationId: text }, () => 1), 1);
  assert.match(logged.join("\n"), /^onced: a correlationId is left out[^\n]*$/);
});
