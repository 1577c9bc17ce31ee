import { Client, Failed, keyOf } from "onced";

let warned = false;

/**
 * Does the steps of an order in turn, each once. If the program dies between two steps, a retry
 * within 24 hours does the rest. A step that is itself uncertain stops the order until its key is
 * resolved. The names of the steps are part of their keys, so they must never change.
 *
 * `name` is part of the keys, so that no other workflow passes for this one. Never add or change the
 * name of one that has run: its keys would change, and its work could run again.
 */
export async function fulfil(client: Client, order: string, steps: Record<string, (order: string) => Promise<unknown>>, { name = "" } = {}): Promise<void> {
  if (!/^[\w.-]*$/.test(name)) throw new TypeError("a name may have only letters, digits and . _ -");
  if (!name && !warned) console.warn("this workflow has no name: it skips what another without a name has done. Give each new one a name, but none that has run");
  warned ||= !name;
  const [orderPrefix, stepPrefix] = name ? [`workflow:${name}`, `workflow-step:${name}`] : ["fulfil", "step"];
  // A retry runs this function again, so it must have no effect of its own.
  await client.once({ key: await keyOf(`${orderPrefix}:${order}`), operation: "fulfil", request: order, redriveFor: "24h" }, async () => {
    try {
      for (const [operation, step] of Object.entries(steps)) {
        // The ttl must outlast the order's window, or a retry could not replay the step.
        await client.once({ key: await keyOf(`${stepPrefix}:${operation}:${order}`), operation, request: order, ttl: "72h" }, async () => {
          await step(order);
        });
      }
    } catch (e) {
      // A step's failure is recorded, so every attempt would meet it.
      throw e instanceof Failed ? new Failed(e.code, e.response, { cause: e, allAttempts: true }) : e;
    }
  });
}
