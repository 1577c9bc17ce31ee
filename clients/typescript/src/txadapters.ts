// The adapters of `tx`. They recognise a library by its objects, and import none.
import type { Database, Isolation } from "./tx.js";
import { Gate } from "./txgate.js";
import { Connection, Pool, WARNED, fromPool, nodePostgres } from "./txpg.js";

/** What the function of `tx` gets for a PrismaClient, a Drizzle database or a Knex instance. */
export type TransactionOf<D> =
  D extends { $transaction(run: (tx: infer H) => never, ...more: never[]): unknown } ? H
  : D extends { transaction(run: (tx: infer H) => never, ...more: never[]): unknown } ? H
  : never;

/** A PrismaClient, a Drizzle database or a Knex instance. */
export type Orm = { $transaction: unknown } | { transaction: unknown };

interface Prisma {
  _activeProvider?: string;
  _engineConfig?: { adapter?: { externalPool?: unknown } };
  $extends(extension: object): Prisma;
  $transaction(run: (tx: Prisma) => Promise<void>, options: object): Promise<void>;
  $queryRawUnsafe(statement: string, ...values: string[]): PromiseLike<Record<string, string>[]>;
}

interface PrismaOperation {
  args: unknown;
  query(args: unknown): PromiseLike<unknown>;
  __internalParams?: { transaction?: { kind?: string } };
}

interface Drizzle {
  $primary?: Drizzle;
  session: { client?: unknown };
}

interface Knex {
  isTransaction?: boolean;
  client: { driverName?: string; acquireConnection(): Promise<Connection>; releaseConnection(client: Connection): unknown };
  transaction(body: (trx: object) => Promise<unknown>, config: object): PromiseLike<unknown>;
}

const LEVELS = { "read committed": "ReadCommitted", "repeatable read": "RepeatableRead", serializable: "Serializable" };
const IN_TRANSACTION = "it is a transaction, which could still roll back";

const has = (value: unknown, name: string): boolean => (value as Record<string, unknown> | undefined)?.[name] !== undefined;
const isPool = (value: unknown): value is Pool<Connection> => typeof (value as Pool<Connection> | undefined)?.totalCount === "number";

function refuse(name: string, why: string): never {
  throw new TypeError(`the ${name} adapter of tx cannot use this object: ${why}`);
}

/** Returns the adapter for what was passed to `tx`, or throws if there is none. */
export function adapt(db: unknown, isolation?: Isolation): Database<unknown> {
  if (isolation !== undefined && !Object.hasOwn(LEVELS, isolation)) throw new TypeError(`isolation must be one of: ${Object.keys(LEVELS).join(", ")}`);
  if (isPool(db)) return nodePostgres(fromPool(db));
  if (has(db, "$queryRawUnsafe")) return prisma(db as Prisma);
  if (has(db, "transact")) return db as Database<unknown>;
  if (has(db, "transactionProvider") && has(db, "client")) return knex(db as Knex);
  if (has(db, "transaction") && has(db, "session")) return drizzle(db as Drizzle);
  throw new TypeError("tx needs a Pool of node-postgres, a PrismaClient, a Drizzle database or a Knex instance. A single client may be inside another transaction");
}

function drizzle(db: Drizzle): Database<unknown> {
  const primary = db.$primary ?? db, { session } = primary;
  if (has(db, "rollback")) refuse("Drizzle", IN_TRANSACTION);
  const kind = (primary.constructor as unknown as Record<symbol, unknown>)[Symbol.for("drizzle:entityKind")];
  if (kind !== "NodePgDatabase" || !isPool(session.client)) refuse("Drizzle", "it needs drizzle-orm/node-postgres with a Pool");
  return nodePostgres({ ...fromPool(session.client), enter: (client, body) => Object.assign(Object.create(session), { client }).transaction(body) });
}

function knex(db: Knex): Database<unknown> {
  if (db.isTransaction) refuse("Knex", IN_TRANSACTION);
  if (db.client.driverName !== "pg") refuse("Knex", `it needs the client pg, and this is ${db.client.driverName}`);
  return nodePostgres({
    acquire: () => db.client.acquireConnection(),
    release(client, broken) {
      // Knex's pool drops a connection with this mark, but only when it is next asked for one.
      if (broken) Object.assign(client as Connection & { end(): Promise<void> }, { __knex__disposed: "broken" }).end().catch(() => undefined);
      db.client.releaseConnection(client);
    },
    enter: (connection, body, executionPromise) => db.transaction((trx) => body(Object.assign(trx, { executionPromise })), { connection }),
  });
}

/** Prisma's own time limit would roll back in the middle of a nested write, whose rest then commits. */
const NO_TIMEOUT = 2 ** 31 - 1;

/** Prisma's example of row-level security does this. The marker, or the tenant's setting, would be in another transaction. */
const MOVED = "an extension of this PrismaClient moves queries into a $transaction of its own: pass tx a client without it, and call set_config inside the function";

function prisma(db: Prisma): Database<unknown> {
  if (!has(db, "$extends")) refuse("Prisma", IN_TRANSACTION);
  if (!/^postgres/.test(db._activeProvider ?? "postgresql")) refuse("Prisma", `it needs PostgreSQL, and this is ${db._activeProvider}`);
  return {
    async transact(run, isolation) {
      const gate = new Gate(), cancelled = cancelledWaits(db._engineConfig?.adapter?.externalPool);
      let own: string | undefined, txid: string | undefined, before = 0;
      const $allOperations = ({ args, query, __internalParams }: PrismaOperation): PromiseLike<unknown> => {
        if (__internalParams?.transaction?.kind === "batch") throw new Error(MOVED);
        return Array.isArray(args) && args[0] === own ? query(args) : gate.pass(() => query(args));
      };
      await db.$extends({ query: { $allOperations } }).$transaction(async (tx) => {
        const query = (statement: string, ...values: string[]): Promise<string | undefined> => firstText(tx, (own = statement), ...values);
        await run({ query, lend: (use) => gate.during(() => use(tx)) });
        txid = await query("SELECT txid_current()::text");
        before = cancelled.count;
      }, { isolationLevel: isolation && LEVELS[isolation], timeout: NO_TIMEOUT });
      if (cancelled.count !== before) throw new Error(WARNED);
      // Prisma does not tell whether COMMIT has rolled back.
      if ((await firstText(db, "SELECT txid_status($1::text::bigint)", String(txid))) !== "committed") throw new Error("PostgreSQL has not confirmed the COMMIT");
    },
  };
}

interface Emitter<E extends string, T> {
  on(event: E, listener: (value: T) => void): unknown;
}

const watchedPools = new WeakMap<object, { count: number }>();

/**
 * Counts the cancelled waits for a standby on all connections of a pool, because Prisma shows neither warnings nor
 * the connection of a transaction. A pool that Prisma's adapter has made for itself is out of reach.
 */
function cancelledWaits(pool: unknown): { count: number } {
  if (!isPool(pool)) return { count: 0 };
  const known = watchedPools.get(pool);
  if (known) return known;
  const cancelled = { count: 0 }, watched = new WeakSet<object>();
  (pool as unknown as Emitter<"acquire", Emitter<"notice", { routine?: string }>>).on("acquire", (client) => {
    if (watched.has(client)) return;
    watched.add(client);
    client.on("notice", ({ routine }) => {
      if (routine === "SyncRepWaitForLSN") cancelled.count++;
    });
  });
  watchedPools.set(pool, cancelled);
  return cancelled;
}

async function firstText(db: Prisma, statement: string, ...values: string[]): Promise<string | undefined> {
  try {
    return Object.values((await db.$queryRawUnsafe(statement, ...values))[0] ?? {})[0];
  } catch (cause) {
    const { meta, message } = cause as Error & { meta?: { code?: string; driverAdapterError?: { cause?: { originalCode?: string } } } };
    throw Object.assign(new Error(message, { cause }), { code: meta?.driverAdapterError?.cause?.originalCode ?? meta?.code });
  }
}
