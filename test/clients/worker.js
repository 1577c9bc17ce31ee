// Takes part in the race for keys: node worker.js BANK KEYS AT_ONCE
import { canonical } from "../../clients/typescript/dist/canonical.js";
import { Failed, InFlight, NotStarted, OncedError, Unavailable, onced } from "../../clients/typescript/dist/index.js";

const [bank, keys, atOnce] = [process.argv[2], Number(process.argv[3]), Number(process.argv[4])];
const client = onced();

async function effect(n) {
  const told = await (await fetch(`${bank}/${n}`, { method: "POST" })).json();
  if (told.failed) throw new Failed(told.failed, told.response);
  if (told.notStarted) throw new NotStarted();
  if (told.broke) throw new Error("broke");
  return told.value;
}

async function ending(n) {
  const call = { key: `race-${String(n).padStart(5, "0")}`, operation: "race", request: { n, to: "Zoé" }, wait: "60s" };
  for (;;) {
    try {
      return { value: await client.once(call, () => effect(n)) };
    } catch (e) {
      if (!(e instanceof OncedError)) throw e;
      if (e instanceof Failed) return { failed: e.code, response: e.response };
      // Nothing ran.
      if (!(e instanceof NotStarted || e instanceof Unavailable || e instanceof InFlight)) return { error: e.code };
    }
  }
}

let next = 0;
await Promise.all(Array.from({ length: atOnce }, async () => {
  while (next < keys) {
    const n = next++;
    process.stdout.write(`${n} ${canonical(await ending(n))}\n`);
  }
}));
