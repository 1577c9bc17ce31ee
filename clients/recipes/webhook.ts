import { Client, keyOf } from "onced";
import { outcomeOf } from "./outcome.js";

/**
 * Receives events whose sender repeats them until it gets a 2xx. The id of an event is its key.
 * Verify the sender's signature before this.
 *
 * `name` is part of the keys, so that no other webhook passes for this one. Never change the name of one
 * that has run: its keys would change, and its work could run again. If it has run without a name, pass "".
 */
export function webhook(
  client: Client, handle: (event: string) => Promise<void>, toPeople = (id: string, error: unknown): void => console.error("event", id, error),
  options: { name: string },
): (request: Request) => Promise<Response> {
  const name = options?.name;
  if (typeof name !== "string") throw new TypeError('this webhook needs a name. If it has already run without one, pass { name: "" }, which keeps its keys');
  if (!/^[\w.-]*$/.test(name)) throw new TypeError("a name may have only letters, digits and . _ -");
  return async (request) => {
    const id = request.headers.get("Webhook-Id"), event = await request.text();
    if (!id) return new Response("no Webhook-Id", { status: 400 });
    try {
      await client.once({ key: await keyOf(name ? `webhook:${name}:${id}` : `event:${id}`), operation: "webhook", request: event }, () => handle(event));
    } catch (e) {
      const outcome = outcomeOf(e);
      if (outcome === "person") toPeople(id, e);
      // An event that failed for good would fail again, so it is acknowledged too.
      if (outcome === "person" || outcome === "again") return new Response("not now", { status: 503 });
    }
    return new Response(null, { status: 204 });
  };
}
