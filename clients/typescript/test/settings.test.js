// Endpoints, clients, durations and token files as people write them.
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import test from "node:test";
import { written } from "../dist/duration.js";
import { idempotent as express } from "../dist/express.js";
import { onced } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { idempotent as web } from "../dist/web.js";
import { mustNotRun, captureWarnings } from "./support.js";

const A = "http://127.0.0.1:22001", B = "http://127.0.0.1:22002";

test("endpoints are a list or a text", (t) => {
  const logged = captureWarnings(t), nodes = (...args) => onced(...args).cluster.nodes.given;
  for (const given of [[A, B], new Set([A, B]), [new URL(A), B], `${A}/, ${B}`, "127.0.0.1:22001, 127.0.0.1:22002"]) assert.deepEqual(nodes(given), [A, B]);
  assert.deepEqual([nodes(new URL(A)), nodes(`${A}/a,b`)], [[A], [`${A}/a,b`]]);
  for (const wrong of [null, 4747, [A, undefined]]) assert.throws(() => onced(wrong), /^TypeError: endpoints: /);
  for (const blank of ["", ",", [""]]) assert.throws(() => onced(blank), /no base URL/);
  assert.throws(() => onced({ namespace: "shop" }), /options come second/);
  assert.deepEqual([logged.length, nodes(A, B)], [0, [A]]);
  assert.match(logged.join(), /second argument is ignored/);
  onced(A, { endpoints: [B] });
  assert.match(logged.join(), /option endpoints is ignored/);
});

test("an empty list never means the default address", (t) => {
  const logged = captureWarnings(t), { ONCED_ENDPOINTS } = process.env;
  t.after(() => Object.assign(process.env, { ONCED_ENDPOINTS }));
  process.env.ONCED_ENDPOINTS = B;
  assert.deepEqual([onced().cluster.nodes.given, logged.length], [[B], 0]);
  assert.deepEqual([onced([]).cluster.nodes.given, logged.length], [[B], 1]);
  delete process.env.ONCED_ENDPOINTS;
  for (const empty of [[], new Set(), [[]]]) assert.throws(() => onced(empty), /^TypeError: endpoints: the list is empty/);
  assert.deepEqual(onced().cluster.nodes.given, ["http://127.0.0.1:4747"]);
});

test("endpoints in place of a client are refused", () => {
  for (const guard of [express, web]) {
    for (const wrong of [A, [A], onced, undefined]) assert.throws(() => guard(wrong, { caller: "none" }, mustNotRun), /^TypeError: client: /);
  }
});

test("days are sent as milliseconds", () => {
  assert.deepEqual(["7d", "1.5d", "1d12h"].map(written), ["604800000ms", "129600000ms", "129600000ms"]);
});

test("a token file may have a byte order mark", async (t) => {
  const dir = await mkdtemp(`${tmpdir()}/onced-`), tokenFile = `${dir}/token`, text = "\ufeffsecret\r\n";
  t.after(() => rm(dir, { recursive: true }));
  for (const saved of [text, Buffer.from(text, "utf16le"), Buffer.from(text, "utf16le").swap16()]) {
    await writeFile(tokenFile, saved);
    const cluster = new Cluster(), sent = new Set();
    const fetch = (url, init) => {
      sent.add(new Headers(init.headers).get("Authorization"));
      return cluster.fetch(url, init);
    };
    await onced("https://onced.test", { tokenFile, fetch, discovery: false }).once({ key: "order-0001" }, () => 1);
    assert.deepEqual([...sent], ["Bearer secret"]);
  }
});

test("a token file that goes bad leaves the token, with a warning", async (t) => {
  const dir = await mkdtemp(`${tmpdir()}/onced-`), tokenFile = `${dir}/token`, logged = captureWarnings(t), sent = new Set();
  t.after(() => rm(dir, { recursive: true }));
  let now = performance.now();
  t.mock.method(performance, "now", () => now);
  await writeFile(tokenFile, "secret");
  const client = onced("https://onced.test", { tokenFile, fetch: headerRecordingFetch("Authorization", sent), discovery: false });
  await client.once({ key: "order-0001" }, () => 1);
  for (const [saved, cause] of [["one\ntwo", "has a character"], ["Bearer other", "has a space"], ["", "is empty"], [undefined, "ENOENT"]]) {
    await (saved === undefined ? rm(tokenFile) : writeFile(tokenFile, saved));
    for (let i = 0; i < 2; i++) {
      now += 60_000;
      await client.get("order-0001");
    }
    assert.equal(logged.length, 1);
    const line = logged.pop();
    for (const part of ["previous API token", tokenFile, cause]) assert.ok(line.includes(part), line);
  }
  assert.deepEqual([...sent], ["Bearer secret"]);
});

test("an API token stays in use until the new one is accepted", async (t) => {
  const dir = await mkdtemp(`${tmpdir()}/onced-`), tokenFile = `${dir}/token`, cluster = new Cluster();
  t.after(() => rm(dir, { recursive: true }));
  captureWarnings(t);
  await cluster.client().once({ key: "order-0001" }, () => 1);
  let now = performance.now(), sent, valid;
  t.mock.method(performance, "now", () => now);
  const client = onced("https://onced.test", { tokenFile, discovery: false, fetch: async (url, init) => {
    sent.push(init.headers.Authorization.replace("Bearer ", ""));
    return valid.includes(sent.at(-1)) ? cluster.fetch(url, init) : new Response('{"status":401,"code":"unauthorized"}', { status: 401 });
  } });
  for (const [saved, accepted, want] of [
    ["old", ["old"], "old old"], ["n", ["old", "new"], "n old old"], ["ne", ["old", "new"], "ne old old"], ["new", ["old"], "new old old"],
    ["new", ["old", "new"], "new new"], ["new", ["old"], "new new"], ["th", [], "th new th th"],
  ]) {
    await writeFile(tokenFile, saved);
    [now, sent, valid] = [now + 60_000, [], accepted];
    for (let i = 0; i < 2; i++) await client.once({ key: "order-0001" }, mustNotRun).catch(() => undefined);
    assert.equal(sent.join(" "), want);
  }
});

/** Returns a fetch for an in-memory cluster that notes the values of a header. */
function headerRecordingFetch(name, sent, cluster = new Cluster()) {
  return (url, init) => {
    sent.add(init.headers[name]);
    return cluster.fetch(url, init);
  };
}

test("a token or a lineage may end with a line break", async (t) => {
  for (const [option, header, want] of [["token", "Authorization", "Bearer dev"], ["lineage", "Onced-Lineage", "dev"]]) {
    const sent = new Set(), variable = `ONCED_${option.toUpperCase()}`, before = process.env[variable] ?? "";
    t.after(() => (process.env[variable] = before));
    process.env[variable] = "dev\n";
    for (const given of [{}, { [option]: " dev\r\n" }]) {
      await onced("https://onced.test", { ...given, fetch: headerRecordingFetch(header, sent), discovery: false }).once({ key: "order-0001" }, () => 1);
    }
    assert.deepEqual([...sent], [want]);
  }
  assert.throws(() => onced(A, { token: "one\ntwo" }), /^TypeError: the token has a character/);
});

test("a file that cannot be used is named, and nothing counts as sent", async (t) => {
  const dir = await mkdtemp(`${tmpdir()}/onced-`), logged = captureWarnings(t);
  t.after(() => rm(dir, { recursive: true }));
  await writeFile(`${dir}/notes`, "one\ntwo\n");
  for (const option of ["tokenFile", "caFile"]) {
    for (const file of [`${dir}/missing`, `${dir}/notes`]) {
      const client = onced("https://127.0.0.1:22001", { [option]: file, budget: 100 });
      let error; // on a busy machine the time can end while the file is read
      for (let tries = 0; tries < 100 && error?.applied !== "no"; tries++) error = await client.get("order-0001").catch((e) => e);
      assert.ok(error.message.includes(file), error.message);
      assert.equal(error.applied, "no");
    }
  }
  assert.deepEqual(logged, []);
});

test("a certificate that is not accepted explains more than a later failure", async () => {
  const fetch = async (url) => {
    throw new TypeError("fetch failed", { cause: { code: url.startsWith(A) ? "CERT_HAS_EXPIRED" : "ECONNREFUSED" } });
  };
  await assert.rejects(onced([A, B], { fetch, budget: 50 }).once({ key: "order-0001" }, mustNotRun), { applied: "no", message: /CERT_HAS_EXPIRED.*ONCED_CA_FILE/ });
});

test("a node that expects TLS is named", async () => {
  const fetch = async () => new Response("This port speaks HTTPS: write https:// for http://\n", { status: 400 });
  await assert.rejects(onced(A, { fetch }).get("order-0001"), /22001 expects TLS: use https:/);
});

test("a namespace stays one segment of the path", async (t) => {
  const logged = captureWarnings(t), urls = [];
  const fetch = async (url) => (urls.push(url), Response.json({ status: 400, code: "invalid_request" }, { status: 400 }));
  await assert.rejects(onced(A, { fetch, namespace: "a b/../shop?" }).once({ key: "order-0001" }, mustNotRun), { code: "invalid_request" });
  assert.deepEqual(urls, [`${A}/v1/namespaces/a%20b%2F..%2Fshop%3F/reserve`]);
  onced(A, { namespace: "" });
  assert.match(logged.join(), /namespace is empty/);
});

test("a client that would ignore ONCED_NAMESPACE is refused", (t) => {
  t.after(() => delete process.env.ONCED_NAMESPACE);
  for (const [variable, namespace] of [["shop", "default"], ["shop", "shop"], ["shop", "other"], ["default", undefined], [" ", undefined]]) {
    process.env.ONCED_NAMESPACE = variable;
    assert.equal(onced(A, { namespace }).cluster.nodes.namespace, namespace ?? "default");
  }
  process.env.ONCED_NAMESPACE = "shop";
  for (const options of [undefined, { namespace: undefined }, { namespace: null }]) {
    assert.throws(() => onced(A, options), /ONCED_NAMESPACE is "shop".*has already run, set namespace: "default"/);
  }
  assert.equal(new Cluster().client().cluster.nodes.namespace, "default");
});
