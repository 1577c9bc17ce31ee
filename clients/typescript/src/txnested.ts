// Detects a call of `once` inside the function of `tx`.
import { node } from "./platform.js";
import type { Warn } from "./warnings.js";

interface Storage {
  run<T>(store: { open: boolean }, use: () => T): T;
  getStore(): { open: boolean } | undefined;
}

let storage: Storage | undefined;
let loading: Promise<unknown> | undefined;

/** Calls the function of `tx`. A runtime without AsyncLocalStorage gives no warning. */
export async function runMarkedAsInsideTx<T>(use: () => T): Promise<Awaited<T>> {
  await (loading ??= node("async_hooks").then(({ AsyncLocalStorage }) => (storage = new AsyncLocalStorage())).catch(() => undefined));
  const state = { open: true };
  try {
    return await (storage ? storage.run(state, async () => await use()) : use());
  } finally {
    state.open = false;
  }
}

/** It does not refuse, because the work may have no effect in the database. */
export function warnInsideTx(operation: string | undefined, warn: Warn): void {
  if (!storage?.getStore()?.open) return;
  warn(`${operation || "once"} was called inside the transaction of tx, so its key is committed even if its rows are rolled back: `
    + "write those rows without once, or call it outside");
}
