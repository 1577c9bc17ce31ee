// Refuses a guarded function inside the function of `tx`, whose rollback would leave its key committed.
import { refused } from "./errors.js";
import { node } from "./platform.js";

/** The function of one `tx`. A timer or queue that it has started keeps this after the function has ended. */
interface Body {
  open: boolean;
  outer: Body | undefined;
}

interface Storage {
  run<T>(store: Body, use: () => T): T;
  getStore(): Body | undefined;
}

// Shared by all copies of this package.
const STORAGE = Symbol.for("onced.txBodies"), shared = globalThis as { [STORAGE]?: Storage };
let loading: Promise<unknown> | undefined;

export const TRANSACTION_ADVICE = "If its effect is in the database, write those rows in the function of tx, without another guard. "
  + "If its effect is outside the database, as a card's charge is, set outsideDatabase: true";

function openBody(): Body | undefined {
  let body = shared[STORAGE]?.getStore();
  while (body && !body.open) body = body.outer;
  return body;
}

/** Calls the function of `tx`. A runtime without AsyncLocalStorage refuses nothing inside it. */
export async function runMarkedAsInsideTx<T>(use: () => T): Promise<Awaited<T>> {
  await (loading ??= node("async_hooks").then(({ AsyncLocalStorage }) => (shared[STORAGE] ??= new AsyncLocalStorage())).catch(() => undefined));
  const storage = shared[STORAGE], body = { open: true, outer: openBody() };
  try {
    return await (storage ? storage.run(body, async () => await use()) : use());
  } finally {
    body.open = false;
  }
}

/** The error has no key, so the `tx` around it knows that nothing ran, and releases its own. */
export function refuseInsideTx(operation: string | undefined): void {
  if (!openBody()) return;
  throw refused("invalid_request", `${operation || "a guarded function"} was called inside the transaction of tx, so its key would stay committed after a rollback. ${TRANSACTION_ADVICE}`);
}
