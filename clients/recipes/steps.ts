import { Client, Failed, keyOf } from "onced";

/**
 * Does the steps of an order in turn, each once. If the program dies between two steps, a retry
 * within 24 hours does the rest. A step that is itself uncertain stops the order until its key is
 * resolved. The names of the steps are part of their keys, so they must never change.
 */
export async function fulfil(client: Client, order: string, steps: Record<string, (order: string) => Promise<unknown>>): Promise<void> {
  // A retry runs this function again, so it must have no effect of its own.
  await client.once({ key: await keyOf(`fulfil:${order}`), operation: "fulfil", request: order, redriveFor: "24h" }, async () => {
    try {
      for (const [name, step] of Object.entries(steps)) {
        // The ttl must outlast the order's window, or a retry could not replay the step.
        await client.once({ key: await keyOf(`step:${name}:${order}`), operation: name, request: order, ttl: "72h" }, async () => {
          await step(order);
        });
      }
    } catch (e) {
      // A step's failure is recorded, so every attempt would meet it.
      throw e instanceof Failed ? new Failed(e.code, e.response, { cause: e, allAttempts: true }) : e;
    }
  });
}
