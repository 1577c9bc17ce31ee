import { Attempt, Client, Duration, Refused, keyOf } from "onced";
import { outcomeOf } from "./outcome.js";

/** One delivery of a message. The queue delivers it again until it is acknowledged. */
export interface Message {
  id: string;
  body: string;
}

export interface ConsumerOptions {
  /**
   * Is part of the key, so that each subscriber of a topic handles the message. Never change
   * the name of a consumer that has run: its keys would change, and messages that are delivered
   * again would be handled twice. If it has run without a name, pass "".
   */
  name: string;
  /**
   * Has an uncertain message delivered and handled again for so long. Set it only if every effect
   * of `handle` carries the attempt's `effectId` (docs/keys/redrive.md).
   */
  redriveFor?: Duration;
}

/**
 * Returns a function that handles a message once, however often it is delivered, and returns
 * whether to acknowledge it. `toPeople` gets the messages that have failed, have no id, or stay
 * uncertain.
 */
export function consumer(
  client: Client, handle: (body: string, attempt: Attempt) => Promise<void>, toPeople: (message: Message, error: unknown) => void,
  options: ConsumerOptions,
) {
  const name = options?.name;
  if (typeof name !== "string") throw new TypeError('this consumer needs a name. If it has already run without one, pass { name: "" }, which keeps its keys');
  if (!/^[\w.-]*$/.test(name)) throw new TypeError("a consumer's name may have only letters, digits and . _ -");
  const { redriveFor } = options;
  return async (message: Message): Promise<boolean> => {
    try {
      if (!String(message.id ?? "").trim()) throw new Refused("idempotency_key_missing", "the message has no id");
      const key = await keyOf(name ? `consumer:${name}:${message.id}` : `message:${message.id}`);
      await client.once({ key, operation: "handle", request: message, redriveFor }, (attempt) => handle(message.body, attempt));
    } catch (e) {
      const outcome = outcomeOf(e);
      if (outcome === "again") return false;
      if (outcome !== "done") await toPeople(message, e); // if this throws, the message stays in the queue
    }
    return true;
  };
}
