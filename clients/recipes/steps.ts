import { Client, Failed, keyOf } from "onced";
import { outcomeOf } from "./outcome.js";

/** For how long a retry goes on with an order. */
const WINDOW = "168h";
/** Must be longer than WINDOW, or a retry could repeat a step that the cluster has forgotten. */
const TTL = "336h";

/**
 * Does the steps of an order in turn, each once. If the program dies between two steps, a retry
 * within 7 days does the rest. A step that is itself uncertain stops the order until its key is
 * resolved. The names of the steps are part of their keys, so they must never change.
 *
 * After the 7 days the order needs an operator. The verdict not_applied on the order opens a new window
 * at the next retry, so it is safe only if the record of each finished step outlasts that window.
 * Otherwise do the remaining steps by hand, and resolve the order as committed.
 *
 * `name` is part of the keys, so that no other workflow passes for this one. Never change the name of one
 * that has run: its keys would change, and its work could run again. If it has run without a name, pass "".
 */
export async function fulfil(client: Client, order: string, steps: Record<string, (order: string) => Promise<unknown>>, options: { name: string }): Promise<void> {
  const name = options?.name;
  if (typeof name !== "string") throw new TypeError('this workflow needs a name. If it has already run without one, pass { name: "" }, which keeps its keys');
  if (!/^[\w.-]*$/.test(name)) throw new TypeError("a name may have only letters, digits and . _ -");
  const [orderPrefix, stepPrefix] = name ? [`workflow:${name}`, `workflow-step:${name}`] : ["fulfil", "step"];
  // A retry runs this function again, so it must have no effect of its own.
  // With the ttl of its steps, the record of an order outlasts theirs.
  await client.once({ key: await keyOf(`${orderPrefix}:${order}`), operation: "fulfil", request: order, redriveFor: WINDOW, ttl: TTL }, async () => {
    try {
      for (const [operation, step] of Object.entries(steps)) {
        await client.once({ key: await keyOf(`${stepPrefix}:${operation}:${order}`), operation, request: order, ttl: TTL }, async () => {
          await step(order);
        }).catch(byVerdict);
      }
    } catch (e) {
      // A step's failure is recorded, so every attempt would meet it.
      throw e instanceof Failed ? new Failed(e.code, e.response, { cause: e, allAttempts: true }) : e;
    }
  }).catch(byVerdict);
}

/** Takes the error of a guarded call. Its verdict counts, also if the response is missing or has expired. */
function byVerdict(error: unknown): void {
  const outcome = outcomeOf(error);
  if (outcome === "failed" && !(error instanceof Failed)) throw new Failed("failed", undefined, { cause: error });
  if (outcome !== "done") throw error;
}
