import { Client, keyOf } from "onced";
import { outcomeOf } from "./outcome.js";

/**
 * Runs a job once a night, although cron starts it on every machine. The others wait for it and
 * get its result, or undefined if that was not kept.
 *
 * `name` is part of the keys, so that no other job passes for this one. Never change the name of one
 * that has run: its keys would change, and its work could run again. If it has run without a name, pass "".
 */
export async function nightly<T>(client: Client, date: string, job: () => Promise<T>, options: { name: string }): Promise<T | undefined> {
  const name = options?.name;
  if (typeof name !== "string") throw new TypeError('this job needs a name. If it has already run without one, pass { name: "" }, which keeps its keys');
  if (!/^[\w.-]*$/.test(name)) throw new TypeError("a name may have only letters, digits and . _ -");
  return client.once({
    key: await keyOf(name ? `job:${name}:${date}` : `nightly:${date}`),
    operation: "nightly",
    request: { date },
    lease: "5m", // if the machine dies, the others notice it after this time
    wait: "1h", // longer than the job takes
  }, job).catch((e: unknown) => {
    if (outcomeOf(e) !== "done") throw e;
    return undefined;
  });
}
