// Other work never passes for a duplicate in silence, and an unchanged retry is always recognised.
import assert from "node:assert/strict";
import test from "node:test";
import { Conflict, NotStarted } from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { seededRandomInts, mustNotRun, newClient, newKey, throwing, captureWarnings } from "./support.js";

class Update {
  constructor(fields) { Object.assign(this, fields); }
}
class Capture extends Update {}
class Refund extends Update {}
class Private {
  #iban;
  amount = 10;
  constructor(iban) { this.#iban = iban; }
  pay() { return this.#iban; }
}
class PrivateWithJSON extends Private {
  toJSON() { return { amount: this.amount }; }
}
class Destination {
  holder = "Ann";
  toJSON() { return { holder: this.holder }; }
}
class Account extends Destination {
  constructor(iban) { super().iban = iban; }
}
class Masked extends Update {
  toJSON() { return { iban: `${this.iban.slice(0, 2)}xx` }; }
}
class MaskedText extends Update {
  toJSON() { return this.iban.slice(0, 2); }
}
class Secret {
  #text;
  constructor(text) { this.#text = text; }
  reveal() { return this.#text; }
  toJSON() { return "[redacted]"; }
}
class Wrapper {
  constructor(inner) { this.toJSON = () => inner; }
}
const ibans = new WeakMap();
class Compiled {
  constructor(iban) { ibans.set(this, iban); }
  get iban() { return ibans.get(this); }
}
class Stripped extends Update {
  toJSON() { return Object.fromEntries(Object.entries(this).filter(([name]) => name !== "fee")); }
}
class Summary extends Update {
  toJSON() { return { lines: this.lines.map(({ sku }) => ({ sku })) }; }
}
class Card {
  #number;
  constructor(number) { this.#number = number; }
  toJSON() { return { number: `****${this.#number.slice(-4)}` }; }
}

/** Each makes two values that differ, with what the second call must get. */
const CONFLICT = "a conflict", REFUSED = "a refusal of both", WARNING = "a warning", LISTED = "a row of: What a guard cannot see";
const DIFFERENCES = {
  value: [CONFLICT, (n) => n],
  "null or absent in a class": [CONFLICT, (n) => new Update(n ? { plan: "pro", limit: null } : { plan: "pro" })],
  "null or absent in an object": [CONFLICT, (n) => (n ? { limit: null } : {})],
  "a class with one more field": [CONFLICT, (n) => (n ? new Refund({ amount: 10, reason: null }) : new Capture({ amount: 10 }))],
  "zero or absent": [CONFLICT, (n) => new Update(n ? { plan: "pro", limit: 0 } : { plan: "pro" })],
  "an item of a set": [CONFLICT, (n) => new Set([n])],
  "a file": [CONFLICT, (n) => new Blob([String(n)])],
  "a map or an empty object": [CONFLICT, (n) => (n ? new Map([["limit", 5]]) : {})],
  class: [WARNING, (n) => new (n ? Refund : Capture)({ amount: 10 })],
  "a private field": [REFUSED, (n) => new Private(`DE0${n}`)],
  "a private field that toJSON omits": [REFUSED, (n) => new PrivateWithJSON(`DE0${n}`)],
  "a subclass's field that toJSON omits": [REFUSED, (n) => new Account(`DE0${n}`)],
  "a masked field": [REFUSED, (n) => new Masked({ iban: `DE0${n}` })],
  "a masked text": [REFUSED, (n) => new MaskedText({ iban: `DE0${n}` })],
  "a secret": [REFUSED, (n) => new Secret(`DE0${n}`)],
  "an object's own toJSON": [REFUSED, (n) => ({ iban: `DE0${n}`, toJSON: () => ({}) })],
  "a date from toJSON": [REFUSED, (n) => new Wrapper(new Date(n))],
  "a symbol's field": [REFUSED, (n) => ({ [Symbol.for("gt")]: n })],
  "a field that is not enumerable": [REFUSED, (n) => Object.defineProperty({}, "iban", { value: n })],
  "an inherited field": [REFUSED, (n) => Object.assign(Object.create({ iban: n }), { amount: 10 })],
  "a field of an array": [REFUSED, (n) => Object.assign([1], { iban: n })],
  "a field of a map": [REFUSED, (n) => Object.assign(new Map([["a", 1]]), { iban: n })],
  "a field of a subclass of Date": [REFUSED, (n) => Object.assign(new (class extends Date {})(0), { zone: n })],
  "a private field as a compiler writes it": [REFUSED, (n) => new Compiled(n)],
  "a field that toJSON removes": [REFUSED, (n) => new Stripped({ amount: 10, fee: n ? 10 : 11 })],
  "a nested field that toJSON omits": [REFUSED, (n) => new Summary({ lines: [{ sku: "a", count: n }] })],
  "a masked private field": [REFUSED, (n) => new Card(`${n}2424242`)],
  "a field of a nested class that toJSON omits": [REFUSED, (n) => new Summary({ lines: [new Update({ sku: "a", count: n })] })],
  "a promise": [REFUSED, (n) => Promise.resolve(n)],
  "a date or its text": [LISTED, (n) => (n ? new Date(0) : new Date(0).toJSON())],
  "a bigint or a number": [LISTED, (n) => (n ? 1n : 1)],
};
const SURROUNDINGS = [
  (inner) => ({ id: 7, inner }), (inner) => [null, inner], (inner) => new Update({ note: null, inner }),
  (inner) => new Map([["inner", inner]]), (inner) => new Map([[7, inner]]), (inner) => new Set(["first", inner]),
];
const RECORDS = { committed: undefined, released: new NotStarted(), redrivable: new Error("the response is lost") };

test("of two requests that differ, the second gets a conflict, a refusal or a warning", async (t) => {
  const logged = captureWarnings(t), roll = seededRandomInts(67);
  for (const [difference, [want, make]] of Object.entries(DIFFERENCES)) {
    for (const [state, error] of Object.entries(RECORDS)) {
      for (let round = 0; round < 4; round++) {
        const around = Array.from({ length: roll(4) }, () => SURROUNDINGS[roll(SURROUNDINGS.length)]), first = roll(2);
        const cluster = new Cluster(), client = cluster.client(), name = `${difference}, ${state}, in ${around.join(" in ")}`;
        const call = (n, work) => client.once({ key: "order-7001", request: around.reduce((inner, wrap) => wrap(inner), make(n)), redriveFor: "1h" }, work);
        logged.length = 0;
        if (want === REFUSED) {
          await assert.rejects(call(first, mustNotRun), { code: "invalid_request", message: /unseenFields/ }, name);
          assert.deepEqual([cluster.status("order-7001"), logged], [undefined, []], name);
          continue;
        }
        await call(first, error ? throwing(error) : () => "paid").catch(() => undefined);
        await client.idle();
        cluster.advance("1m");
        const conflict = (await call(1 - first, () => "paid").catch((e) => e)) instanceof Conflict;
        if (want === CONFLICT) assert.deepEqual([conflict, logged], [true, []], name);
        if (want === WARNING) assert.ok(conflict || logged.length, name);
        if (want === LISTED) assert.equal(conflict, false, name);
        assert.equal(await call(first, error && conflict ? () => "paid" : mustNotRun), "paid", name);
      }
    }
  }
});

test("a refusal names the fields, and unseenFields allows only those that it names", async (t) => {
  captureWarnings(t);
  const client = new Cluster().client(), request = { to: new Account("DE01"), from: new Private("DE02") }, key = newKey();
  const pay = (unseenFields, work) => client.wrap(work, { key: () => key, operation: "pay", unseenFields })(request);
  await assert.rejects(pay([], mustNotRun), /Account whose toJSON .*\(iban\); .*Private with .*\(#iban\)/);
  await assert.rejects(pay(["to"], mustNotRun), /: the request has a Private with .*\(#iban\), so/);
  assert.equal(await pay(["iban"], () => "paid"), "paid");
  assert.equal(await pay(["to", "#iban"], mustNotRun), "paid");
  request.from = new (class { #t; amount = 10; pay() { return this.#t; } })(); // as a minifier writes it
  assert.equal(await pay(["to", "#iban"], mustNotRun), "paid");
});

test("requests of which all is compared run without a warning", async (t) => {
  class Formatted extends Update {
    toJSON() { return { amount: this.cents / 100, name: `${this.first} ${this.last}`.toUpperCase(), gift: this.gift ? "Y" : "N" }; }
  }
  class Price {
    static #made = 0;
    #cents = 500;
    static count() { return this.#made; }
    get amount() { return this.#cents / 100; }
    toString() { return `${this.amount} EUR`; }
    toJSON() { return this.toString(); }
  }
  class Dto extends Update {
    get total() { return this.#sum(); }
    #sum() { return this.amount; }
  }
  class Money {
    #cents = 500;
    get currency() { return "EUR"; }
    toJSON() { return { cents: this.#cents, currency: this.currency }; }
  }
  class Renamed extends Update {
    toJSON() { return { order_id: this._orderId, total: (this.total / 100).toFixed(2), at: this.at.toISOString(), lines: this.lines.map((line) => ({ ...line })) }; }
  }
  class Decimal extends Update {
    toJSON() { return `${this.digits.join("")}e${this.exponent}`; }
  }
  class Day extends Update {
    valueOf() { return this.ms; }
    toJSON() { return new Date(this.ms).toJSON(); }
  }
  const logged = captureWarnings(t), client = new Cluster().client();
  for (const request of [
    new Money(), new Renamed({ _orderId: "A7", total: 500, at: new Date(0), lines: [{ sku: "a" }] }), new Decimal({ digits: [1, 5], exponent: -1 }), new Day({ ms: 0, locale: "en" }),
    new Formatted({ cents: 500, first: "Ann", last: "Lee", gift: true }), new Price(), new Dto({ amount: 10 }), new Dto({}),
    { signal: new AbortController().signal, due: Temporal.PlainDate.from("2027-01-08") },
    [new Date(0), new URL("http://shop.test"), Buffer.from("ab"), new Set([1]), new Headers({ a: "1" })], Object.assign(Object.create(null), { a: 1 }),
    Object.defineProperties({ a: 1 }, { __v: { value: true }, response: { value: {} } }), new Capture({ amount: 10 }), new Refund({ amount: 10 }),
  ]) {
    const key = newKey();
    for (const work of [() => 1, mustNotRun]) await client.once({ key, request }, work);
  }
  assert.deepEqual(logged, []);
});

test("only the added fields may be missing, and only while they are null", async (t) => {
  const logged = captureWarnings(t), client = await newClient(), line = (sku, more) => ({ sku, note: null, ...more });
  const before = { amount: 10, lines: [line("a"), line("b")], tags: new Set([{ z: 1 }, { b: 1 }]) };
  for (const [change, addedFields, same] of [
    [{ coupon: null }, ["coupon"], true], [{ coupon: undefined }, [], true], [{ coupon: null }, [], false], [{ coupon: null }, undefined, false],
    [{ coupon: "" }, ["coupon"], false], [{ coupon: null, limit: null }, ["coupon"], false], [{ coupon: null, amount: 11 }, ["coupon"], false],
    [{ note: null }, ["note"], true], // the lines have always had one
    [{ lines: [line("a", { gift: null }), line("b", { gift: null })] }, ["coupon", "gift", "note"], true],
    [{ tags: new Set([{ a: null, z: 1 }, { b: 1 }]) }, ["a"], true],
  ]) {
    const key = newKey(), pay = client.wrap(mustNotRun, { key: () => key, operation: "pay", addedFields });
    await client.once({ key, operation: "pay", request: before }, () => "paid");
    assert.equal(await pay({ ...before, ...change }).catch((e) => e.name), same ? "paid" : "Conflict", JSON.stringify([change, addedFields]));
  }
  assert.deepEqual(logged, []);
});

test("a container is taken for {} only in the record of an older client, and not with addedFields", async (t) => {
  captureWarnings(t);
  const request = { limits: new Map([["day", 5]]) }, cluster = new Cluster();
  for (const client of [cluster.client(), await newClient()]) {
    const key = newKey();
    await client.once({ key, request: { limits: {} } }, () => 1);
    await assert.rejects(client.once({ key, request }, mustNotRun), Conflict);
  }
  const key = newKey(), [, { token }] = await cluster.answer("POST", "/v1/namespaces/default/reserve", { key, request: { limits: {} }, attemptId: newKey() });
  await cluster.client().commit(key, token, "paid");
  assert.equal(await cluster.client().once({ key, request }, mustNotRun), "paid");
  await assert.rejects(cluster.client().once({ key, request, addedFields: [] }, mustNotRun), Conflict);
});

test("searches for added fields yield to the event loop, one at a time", async (t) => {
  const addedFields = [..."abcdef"], client = new Cluster().client({ budget: 1e9, tryTimeout: 1e9 }), key = newKey(), forms = 2 ** addedFields.length - 1;
  await client.once({ key }, () => 1);
  let clock = performance.now(), turns = 0;
  t.mock.method(performance, "now", () => (clock += 10)); // each form seems to take long
  let counter = setImmediate(function count() {
    turns++;
    counter = setImmediate(count);
  });
  t.after(() => clearImmediate(counter));
  const request = Object.fromEntries(addedFields.map((name) => [name, null]));
  await Promise.all([1, 2, 3].map(() => assert.rejects(client.once({ key, request, addedFields }, mustNotRun), Conflict)));
  assert.ok(turns >= 3 * forms, `${turns} turns`);
});
