// Inputs whose records must stay valid. released.json has what version 946f7a5 wrote for them:
//
//   node test/released.js SOURCE_OF_946f7a5/clients/typescript/dist > test/released.json
import { pathToFileURL } from "node:url";

class Money {
  #cents = 5;
  currency = "EUR";
  get cents() { return this.#cents; }
}

const wrappedCallInput = (value, key = "pay:0001", more = {}) => (client, _, ran) =>
  client.wrap(function pay() { return ran(value); }, { key: () => key, ...more })({ value });
const httpPostInput = (headers, body, path = "/pay") => async (client, idempotent, ran) => {
  const guarded = idempotent(client, { caller: () => 7 }, () => ran(new Response("paid", { status: 201, headers: { Location: "/1" } })));
  return (await guarded(new Request(`http://shop.example${path}`, { method: "POST", headers: { "Idempotency-Key": "order-0001", ...headers }, body }))).text();
};
const jsonPostInput = (body, type = "application/json") => httpPostInput({ "Content-Type": type }, body);
const multipartPostInput = (type) => httpPostInput({ "Content-Type": type }, "--b\r\n\r\nx\r\n--b--\r\n");

/** Still written in the same way. */
export const inputsWithSameDigest = {
  plain: wrappedCallInput({ b: [1.5, -0, 1e21, null, undefined], a: "é😀", c: undefined, 10: true }),
  nothing: wrappedCallInput(undefined),
  "with toJSON": wrappedCallInput([new Date(0), new Date(NaN), new URL("http://shop.example"), Buffer.from("ab")]),
  "private field": wrappedCallInput(new Money(), undefined, { unseenFields: ["cents"] }),
  "typed array": wrappedCallInput(new Int16Array([1, -2])),
  "member __proto__": wrappedCallInput(JSON.parse('{"__proto__": {"a": 1}}')),
  ...Object.fromEntries(["trade:7001", "sent:0001", "caller:0001"].map((key) => [key, wrappedCallInput(1, key)])),
  "POST JSON": jsonPostInput('{"b": 1.0, "a": "\\u00e9"}'),
  "POST broken JSON": jsonPostInput("{"),
  "POST multipart": multipartPostInput("multipart/form-data; boundary=b"),
  "POST account": httpPostInput({ "Stripe-Account": "acct_1" }, "a=1", "/a%40b/?x=1"),
  "POST long path": httpPostInput({}, "", `/${"a".repeat(200)}`),
  "POST key in UTF-8": httpPostInput({ "Idempotency-Key": "geb\xc3\xbchr-voil\xc3\xa0" }),
  "POST quoted key": httpPostInput({ "Idempotency-Key": '"a \\"b\\""' }),
};

/** No longer run, because an id is missing in their keys. */
export const refusedInputs = Object.fromEntries(["payment:", "pay:undefined"].map((key) => [key, wrappedCallInput(1, key)]));

/** Now written with another digest. */
export const inputsWithNewDigest = {
  containers: wrappedCallInput([new Map([["a", 1]]), new Set([1]), new URLSearchParams("a=1"), new ArrayBuffer(1), /a/]),
  "POST long integer": jsonPostInput('{"id": 9007199254740993}'),
  "POST member twice": jsonPostInput('{"a": 1, "a": 2}'),
  "POST byte order mark": jsonPostInput("\ufeff{}"),
  "POST text/json": jsonPostInput("{}", "text/json"),
  "POST multipart with charset": multipartPostInput("multipart/form-data; charset=utf-8; boundary=b"),
  "POST account in UTF-8": httpPostInput({ "X-Tenant": "M\xc3\xbcller" }),
};

/** Returns what the package in a folder sends to the cluster for an input. */
export async function captureClusterWrites(dist, input) {
  const [{ Cluster }, { idempotent }] = await Promise.all(["oncedtest", "web"].map((name) => import(`${dist}/${name}.js`)));
  const cluster = new Cluster(), answer = cluster.answer.bind(cluster), sent = {};
  cluster.answer = (method, path, body) => (Object.assign(sent, body), answer(method, path, body));
  await input(cluster.client(), idempotent, (value) => value);
  const { key, operation, requestHash, credentialHash, response } = sent;
  return JSON.parse(JSON.stringify({ key, operation, requestHash, credentialHash, response }));
}

if (import.meta.url === pathToFileURL(process.argv[1]).href) {
  const rows = [];
  for (const [name, input] of Object.entries({ ...inputsWithSameDigest, ...refusedInputs, ...inputsWithNewDigest })) rows.push(`  "${name}": ${JSON.stringify(await captureClusterWrites(pathToFileURL(process.argv[2]), input))}`);
  console.log(`{\n${rows.join(",\n")}\n}`);
}
