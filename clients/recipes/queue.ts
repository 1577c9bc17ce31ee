import { Client } from "onced";
import { outcomeOf } from "./outcome.js";

/** One delivery of a message. The queue delivers it again until it is acknowledged. */
export interface Message {
  id: string;
  body: string;
}

/**
 * Returns a function that handles a message once, however often it is delivered, and returns
 * whether to acknowledge it.
 */
export function consumer(client: Client, handle: (body: string) => Promise<void>, toPeople: (message: Message, error: unknown) => void) {
  const once = client.wrap(({ body }: Message) => handle(body), { key: ({ id }) => `message:${id}`, operation: "handle" });
  return async (message: Message): Promise<boolean> => {
    try {
      await once(message);
    } catch (e) {
      const outcome = outcomeOf(e);
      if (outcome === "again") return false;
      if (outcome !== "done") await toPeople(message, e); // if this throws, the message stays in the queue
    }
    return true;
  };
}
