// A program that compiles against 946f7a5, and must always compile. It is not run. It gets no
// declarations of the DOM or of Node, because old ones lack Response and its relatives.
import { Attempt, Call, Client, Failed, OncedError, Probe, Refused, Wrapping } from "onced";
import { Cluster } from "onced/oncedtest";

declare global { interface AbortSignal { readonly aborted: boolean } }
declare class Row { id: string; created: Date; private secret; save(): void }
declare function insert(order: { id: string }): Promise<Row>;
declare function respond(row: Row): void;

export async function passesOn(client: Client, call: Call): Promise<Row> {
  let row = await client.once(call, () => insert({ id: "1" }));
  respond(row);
  row = await insert(row);
  respond(await client.wrap(insert, { ...call, request: undefined, key: (order) => order.id })(row));
  return client.once<Row>(call, () => row);
}

export const wrapped: typeof insert = new Cluster().client().wrap(insert, { key: (order) => order.id });
export const stub: Pick<Client, "once"> = { once: async (call, run) => run({ key: call.key, token: "1", number: 1, signal: { aborted: false } }) };
export interface Job extends Call, Pick<Wrapping<[]>, "ttl"> { probe: Probe }

export class Traced extends Client {
  override once<T>(call: Call, run: (attempt: Attempt) => T | Promise<T>): Promise<T> {
    return super.once(call, run);
  }
}

export const told = (e: unknown): unknown => (e instanceof Failed ? e.response : e instanceof Refused ? e.detail : e instanceof OncedError && e.code);
