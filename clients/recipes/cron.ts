import { Client, keyOf } from "onced";
import { outcomeOf } from "./outcome.js";

let warned = false;

/**
 * Runs a job once a night, although cron starts it on every machine. The others wait for it and
 * get its result, or undefined if that was not kept.
 *
 * `name` is part of the keys, so that no other job passes for this one. Never add or change the
 * name of one that has run: its keys would change, and its work could run again.
 */
export async function nightly<T>(client: Client, date: string, job: () => Promise<T>, { name = "" } = {}): Promise<T | undefined> {
  if (!/^[\w.-]*$/.test(name)) throw new TypeError("a name may have only letters, digits and . _ -");
  if (!name && !warned) console.warn("this job has no name: it skips what another without a name has done. Give each new one a name, but none that has run");
  warned ||= !name;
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
