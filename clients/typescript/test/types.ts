// Tests of the types. This file is compiled, not run.
import type { Pool, PoolClient } from "pg";
import { Client, Failed, NotStarted, Uncertain, onced, recorded } from "onced";
import { idempotent } from "onced/web";

interface Order { id: string; amount: number }
interface Receipt { chargeId: string }
declare function pay(order: Order): Promise<Receipt>;

export async function charge(order: Order): Promise<Receipt> {
  const client = onced(["http://n1:4747", "http://n2:4747"], { namespace: "payments" });
  const receipt = await client.once({ key: `charge:${order.id}`, request: order, wait: "10s" }, async ({ signal, token }) => {
    if (signal.aborted) throw new NotStarted();
    if (order.amount < 0) throw new Failed("declined", { token });
    return pay(order);
  });
  receipt.chargeId.toUpperCase();
  // @ts-expect-error: a receipt has no such member
  receipt.charged;
  const wrapped: (order: Order) => Promise<Receipt> = client.wrap(pay, { key: (o) => `charge:${o.id}` });
  // @ts-expect-error: who asks must be said
  idempotent(client, {}, () => new Response());
  try {
    return await wrapped(order);
  } catch (e) {
    if (e instanceof Uncertain) console.log(e.key, e.token);
    throw e;
  }
}

type Same<A, B> = [A] extends [B] ? ([B] extends [A] ? true : false) : false;
declare function is<Want>(): <Got>(got: Got, same: Same<Want, Got>) => void;
type Tree = string | Tree[] | { [name: string]: Tree };
declare const tree: Tree;
declare class Invoice { at: Date; lines: [number, Date][]; note?: string; total(): number }

export async function results(client: Client, pool: Pool, key: string): Promise<void> {
  is<{ at: string; ids: Set<Date> }>()(recorded(await client.once({ key }, async ({ number }) => ({ at: new Date(number), ids: new Set<Date>() }))), true);
  is<{ at: string; lines: [number, string][]; note?: string }>()(recorded(await client.once({ key }, () => new Invoice())), true);
  is<{ at: Date; id: bigint }>()(recorded(await client.once({ key }, () => ({ at: new Date(), id: BigInt(1) }))), true);
  is<string>()(recorded(await client.wrap(async (order: Order) => new Date(order.amount), { key: (order) => order.id })({ id: "1", amount: 1 })), true);
  is<Tree>()(recorded(await client.once({ key }, () => tree)), true);
  is<void>()(recorded(await client.once({ key }, async () => {})), true);
  is<Receipt>()(recorded(await client.once<Receipt>({ key }, () => ({ chargeId: "" }))), true);
  is<{ state: "paid" }>()(await literal(client), true);
  is<Response>()(recorded(await client.once({ key }, () => new Response())), true); // a retry gets NotReplayable
  is<Int16Array<ArrayBuffer>>()(recorded(await client.once({ key }, () => new Int16Array(1))), true);
  is<{ at: string; query: URLSearchParams }>()(await client.tx(pool, { key }, () => ({ at: new Date(), query: new URLSearchParams() })), true);
  await client.tx(pool, { key }, (db) => is<PoolClient>()(db, true));
}

const literal = (client: Client): Promise<{ state: "paid" }> => client.once({ key: "literal-1" }, async () => ({ state: "paid" }));
export const generic = <T,>(client: Client, job: () => Promise<T>): Promise<T> => client.once({ key: "generic-1" }, job);
export const nested = <T,>(client: Client, value: T): Promise<{ value: T }> => client.once({ key: "generic-2" }, () => ({ value }));
