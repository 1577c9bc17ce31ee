import { Client, keyOf } from "onced";
import { outcomeOf } from "./outcome.js";

/**
 * Receives events whose sender repeats them until it gets a 2xx. The id of an event is its key.
 * Verify the sender's signature before this.
 */
export function webhook(
  client: Client, handle: (event: string) => Promise<void>, toPeople = (id: string, error: unknown): void => console.error("event", id, error),
): (request: Request) => Promise<Response> {
  return async (request) => {
    const id = request.headers.get("Webhook-Id"), event = await request.text();
    if (!id) return new Response("no Webhook-Id", { status: 400 });
    try {
      await client.once({ key: await keyOf(`event:${id}`), operation: "webhook", request: event }, () => handle(event));
    } catch (e) {
      const outcome = outcomeOf(e);
      if (outcome === "person") toPeople(id, e);
      // An event that failed for good would fail again, so it is acknowledged too.
      if (outcome === "person" || outcome === "again") return new Response("not now", { status: 503 });
    }
    return new Response(null, { status: 204 });
  };
}
