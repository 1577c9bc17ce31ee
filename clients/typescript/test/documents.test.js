// The shortcuts for large documents change no digest and no result.
import assert from "node:assert/strict";
import test from "node:test";
import { canonical } from "../dist/canonical.js";
import { canonicalizeJsonText } from "../dist/jsontext.js";
import { finished, resultOf } from "../dist/result.js";
import { seededRandomInts } from "./support.js";

const TEXTS = ["", "a", "B", "!", "10", "9", "ü", "\\u00e4", "\\/", '\\"', "\\\\", "\\n", "\\u001F", ":,]}", "\uffff", "😀", "\\ud83c\\udf75", "__proto__", "toString"];
const WORDS = ["0", "-0", "-0.0", "7", "19.90", "1E2", "2.5e-7", "1e+21", "0.30000000000000004", "true", "false", "null"];

function randomJson(random, depth) {
  const pick = (list) => list[random(list.length)], space = () => pick(["", "\n\t "]);
  const kind = random(depth ? 5 : 2);
  if (kind < 2) return kind ? `"${pick(TEXTS)}${pick(TEXTS)}"` : pick(WORDS);
  const names = [...new Set(Array.from({ length: random(6) }, () => pick(TEXTS)))];
  const items = names.map((name) => `${space()}${kind === 2 ? "" : `"${name}"${space()}:`}${randomJson(random, depth - 1)}${space()}`);
  return kind === 2 ? `[${items.join()}]` : `{${items.join()}}`;
}

const random = seededRandomInts(1), DOCUMENTS = Array.from({ length: 2000 }, () => randomJson(random, 3));

test("a text has the canonical form of its value", () => {
  for (const text of DOCUMENTS) assert.equal(canonicalizeJsonText(text), canonical(JSON.parse(text)), text);
  for (const text of ['{"a":1,"b":2,"\\u0061":3}', '["\ud800"]', '{"\\ud800":1}', "[".repeat(65) + "]".repeat(65)]) assert.throws(() => canonicalizeJsonText(text), TypeError, text);
});

test("a short number is accepted as its long spelling is", () => {
  const formOrError = (text) => Promise.try(canonicalizeJsonText, text).catch((e) => e.name);
  return Promise.all(Array.from({ length: 2000 }, async () => {
    const digits = `${random(10)}.${random(1e9)}${random(1e9)}`.slice(0, 3 + random(17)), exponent = ["", "e5", "e-310", "e-323", "e-400", "e308"][random(6)];
    assert.equal(await formOrError(digits + exponent), await formOrError(digits + "0".repeat(15) + exponent), digits + exponent);
  }));
});

test("plain data is recorded and returned as JSON.stringify writes it", () => {
  for (const text of DOCUMENTS) {
    const value = JSON.parse(text), { json, first } = resultOf(value, assert.fail);
    assert.equal(JSON.stringify(json), JSON.stringify(value));
    assert.deepEqual(first, JSON.parse(JSON.stringify(value)));
  }
});

test("a getter of a result is called once", async () => {
  let calls = 0;
  const value = { get count() { return ++calls; }, later: new Map() };
  assert.equal(resultOf(await finished(value), assert.fail).json.count, 1);
  assert.equal(calls, 1);
});
