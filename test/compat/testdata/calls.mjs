// A program of 946f7a5. It prints "ran" for each effect, and what each call gave.
import { Failed, NotStarted, Uncertain, onced } from "onced";

const client = onced();
const key = ({ name }) => `${process.env.RUN}:${name}`;
const charge = client.wrap(function charge({ name }) {
  if (name === "released") throw new NotStarted();
  console.log("ran");
  if (name === "failed") throw new Failed("declined", { reason: "limit" });
  if (name === "uncertain" || name === "found") throw new Error("timed out");
  return { amount: 10.5, items: [1, "é", null] };
}, { key });

async function show(name, order) {
  try {
    console.log(name, await charge({ name, order }));
  } catch (e) {
    if (!(e instanceof Uncertain)) return console.log(name, e.name, e.code, e.response);
    if (name !== "found") return console.log(name, (await client.get(key({ name }))).status);
    await client.commit(key({ name }), e.token, "in the statement");
    await show(name);
  }
}

await show("committed", { amount: 10.5, currency: "€", due: new Date(0), note: undefined });
await show("committed", "another order");
await client.cancel(key({ name: "cancelled" }), "withdrawn");
for (const name of ["failed", "uncertain", "found", "released", "cancelled"]) await show(name);
await client.once({ key: key({ name: "no-result" }) }, () => console.log("ran"));
