import { Client, keyOf } from "onced";

/**
 * Runs a job once a night, although cron starts it on every machine. The others wait for it and
 * get its result.
 */
export async function nightly<T>(client: Client, date: string, job: () => Promise<T>): Promise<T> {
  return client.once({
    key: await keyOf(`nightly:${date}`),
    operation: "nightly",
    request: { date },
    lease: "5m", // if the machine dies, the others notice it after this time
    wait: "1h", // longer than the job takes
  }, job);
}
