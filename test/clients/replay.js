// Reads the steps of replay_test.go, and prints what became of each.
import { json } from "node:stream/consumers";
import { keyOf } from "../../clients/typescript/dist/keys.js";
import { Failed, NotStarted, OncedError, onced } from "../../clients/typescript/dist/index.js";

const values = {
  nothing: null,
  numbers: [0, 1, -10, 0.1, 0.1 + 0.2, 1e-6, 1e-7, 1e20, 1e21, 2e23, Number.MIN_VALUE, Number.MAX_VALUE, Number.MAX_SAFE_INTEGER],
  text: '\x00\x1f\x7f"\\/<>&\b\t\n é e\u0301 \u2028 😀 \ufeff\uffff',
  names: { "\uff61": 1, "😀": 2, "": 3, a: 4, B: 5, 10: 6, 9: 7 },
  order: { id: "7001", amount: 10.5, items: ["b", "a"], note: null, paid: true },
  "long-request": 2n ** 53n + 1n,
  "zero-request": -0,
  "set-request": new Set([9, 10, "a"]),
  "bytes-request": new Uint8Array([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]).buffer,
};

const client = onced();
const reports = [];
for (const step of await json(process.stdin)) {
  const report = {};
  const result = step.value.endsWith("-request") ? "done" : values[step.value];
  const work = ({ effectId }) => {
    report.effectId = effectId;
    if (step.work === "return") return result;
    throw { fail: new Failed("declined", result), release: new NotStarted(), break: new Error("broke") }[step.work];
  };
  try {
    report.ending = { value: await client.once({ key: await keyOf(step.key), operation: "replay", request: values[step.value], redriveFor: "1h" }, work) };
  } catch (e) {
    if (!(e instanceof OncedError)) throw e;
    report.ending = e instanceof Failed ? { failed: e.code, response: e.response } : { error: e.code };
  }
  reports.push(report);
}
console.log(JSON.stringify(reports));
