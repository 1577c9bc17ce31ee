// One TypeScript client under the load that does not wait. internal/lab/surge/program.go describes the input and the output.
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setImmediate } from "node:timers";
import { setTimeout as sleep } from "node:timers/promises";

const { InFlight, onced } = await import(`${process.env.CLIENT_TREE}/clients/typescript/dist/index.js`);

if (!process.env.ONCED_ENDPOINTS) throw new Error("ONCED_ENDPOINTS is not set");
const client = onced(process.env.ONCED_ENDPOINTS, { namespace: process.env.SURGE_NAMESPACE, budget: 3000 });
const lines = createInterface({ input: process.stdin });
const finished = once(lines, "finish");
let unsent = "";

/** @type {() => void} */
function flush() {
  process.stdout.write(unsent);
  unsent = "";
}

/** @type {(line: string) => void} */
function say(line) {
  if (unsent === "") setImmediate(flush);
  unsent += `${line}\n`;
}

/** @type {(line: string) => Promise<void>} */
async function answer(line) {
  const [id, , key, milliseconds, wait, lease] = line.split(" ");
  const began = Date.now() * 1000;

  /** @type {(attempt: {signal: AbortSignal}) => Promise<string>} */
  async function work(attempt) {
    say(`ran ${id} ${key}`);
    await sleep(Number(milliseconds));
    if (lease !== "0") {
      await Promise.race([finished, once(attempt.signal, "abort")]);
      if (attempt.signal.aborted) say(`lost ${id}`);
    }
    return id.padStart(62, "0");
  }

  try {
    const response = await client.once({ key, operation: "order", wait: Number(wait) || undefined, lease: Number(lease) || undefined }, work);
    say(`done ${id} ${began} ${response}`);
  } catch (error) {
    const outcome = error instanceof InFlight ? "inflight" : "failed";
    say(`${outcome} ${id} ${began} ${String(error).replaceAll("\n", " ")}`);
  }
}

lines.on("line", (line) => (line === "finish" ? lines.emit("finish") : answer(line)));
lines.on("close", () => process.exit());
say("ready");
