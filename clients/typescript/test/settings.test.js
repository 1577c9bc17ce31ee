// Durations and token files as people write them.
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import test from "node:test";
import { written } from "../dist/duration.js";
import { onced } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";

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
