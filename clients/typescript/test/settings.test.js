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
import { never, warnings } from "./support.js";

const A = "http://127.0.0.1:22001", B = "http://127.0.0.1:22002";

test("endpoints are a list or a text", (t) => {
  const said = warnings(t), nodes = (...args) => onced(...args).cluster.nodes.given;
  for (const given of [[A, B], new Set([A, B]), [new URL(A), B], `${A}/, ${B}`, "127.0.0.1:22001, 127.0.0.1:22002"]) assert.deepEqual(nodes(given), [A, B]);
  assert.deepEqual([nodes(new URL(A)), nodes(`${A}/a,b`)], [[A], [`${A}/a,b`]]);
  for (const wrong of [null, 4747, [A, undefined]]) assert.throws(() => onced(wrong), /^TypeError: endpoints: /);
  for (const blank of ["", ",", [""]]) assert.throws(() => onced(blank), /no base URL/);
  assert.throws(() => onced({ namespace: "shop" }), /options come second/);
  assert.deepEqual([said.length, nodes(A, B)], [0, [A]]);
  assert.match(said.join(), /second argument is ignored/);
  onced(A, { endpoints: [B] });
  assert.match(said.join(), /option endpoints is ignored/);
});

test("an empty list never means the default address", (t) => {
  const said = warnings(t), { ONCED_ENDPOINTS } = process.env;
  t.after(() => Object.assign(process.env, { ONCED_ENDPOINTS }));
  process.env.ONCED_ENDPOINTS = B;
  assert.deepEqual([onced().cluster.nodes.given, said.length], [[B], 0]);
  assert.deepEqual([onced([]).cluster.nodes.given, said.length], [[B], 1]);
  delete process.env.ONCED_ENDPOINTS;
  for (const empty of [[], new Set(), [[]]]) assert.throws(() => onced(empty), /^TypeError: endpoints: the list is empty/);
  assert.deepEqual(onced().cluster.nodes.given, ["http://127.0.0.1:4747"]);
});

test("endpoints are no client", () => {
  for (const guard of [express, web]) {
    for (const wrong of [A, [A], onced, undefined]) assert.throws(() => guard(wrong, { caller: "none" }, never), /^TypeError: client: /);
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
