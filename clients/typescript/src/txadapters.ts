// The adapters of `tx`. They recognise a library by its objects, and import none.
import type { Database, Isolation } from "./tx.js";
import { TransactionQueryGate } from "./txgate.js";
import { Connection, Pool, COMMIT_WARNING_MESSAGE, poolConnectionSource, nodePostgresAdapter } from "./txpg.js";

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

const PRISMA_ISOLATION_LEVELS = { "read committed": "ReadCommitted", "repeatable read": "RepeatableRead", serializable: "Serializable" };
const IN_TRANSACTION_MESSAGE = "it is a transaction, which could still roll back";
/** That client hides its connections, and so the warning of a COMMIT that a standby may lack. */
const PRISMA_8_MESSAGE = "with Prisma 8, pass tx a Pool of node-postgres, and create a client on the connection that the function gets: "
  + "client.tx(pool, call, (pg) => postgres({ contract, pg, verifyContractSignature: false }).orm...)";

const hasProperty = (value: unknown, name: string): boolean => (value as Record<string, unknown> | undefined)?.[name] !== undefined;
const isPool = (value: unknown): value is Pool<Connection> => typeof (value as Pool<Connection> | undefined)?.totalCount === "number";

function throwUnusableDatabase(name: string, why: string): never {
  throw new TypeError(`the ${name} adapter of tx cannot use this object: ${why}`);
}

/** Returns the adapter for what was passed to `tx`, or throws if there is none. */
export function adapt(db: unknown, isolation?: Isolation): Database<unknown> {
  if (isolation !== undefined && !Object.hasOwn(PRISMA_ISOLATION_LEVELS, isolation))
    throw new TypeError(`isolation must be one of: ${Object.keys(PRISMA_ISOLATION_LEVELS).join(", ")}`);
  if (isPool(db)) return nodePostgresAdapter(poolConnectionSource(db));
  if (hasProperty(db, "$queryRawUnsafe")) return prismaAdapter(db as Prisma);
  if (hasProperty(db, "transact")) return db as Database<unknown>;
  if (hasProperty(db, "transactionProvider") && hasProperty(db, "client")) return knexAdapter(db as Knex);
  if (hasProperty(db, "transaction") && hasProperty(db, "session")) return drizzleAdapter(db as Drizzle);
  if (hasProperty(db, "orm") && hasProperty(db, "transaction")) throw new TypeError(PRISMA_8_MESSAGE);
  throw new TypeError("tx needs a Pool of node-postgres, a PrismaClient, a Drizzle database or a Knex instance. A single client may be inside another transaction");
}

function drizzleAdapter(db: Drizzle): Database<unknown> {
  const primary = db.$primary ?? db, { session } = primary;
  if (hasProperty(db, "rollback")) throwUnusableDatabase("Drizzle", IN_TRANSACTION_MESSAGE);
  const kind = (primary.constructor as unknown as Record<symbol, unknown>)[Symbol.for("drizzle:entityKind")];
  if (kind !== "NodePgDatabase" || !isPool(session.client)) throwUnusableDatabase("Drizzle", "it needs drizzle-orm/node-postgres with a Pool");
  return nodePostgresAdapter({
    ...poolConnectionSource(session.client),
    runInOrmTransaction: (client, body) => Object.assign(Object.create(session), { client }).transaction(body),
  });
}

function knexAdapter(db: Knex): Database<unknown> {
  if (db.isTransaction) throwUnusableDatabase("Knex", IN_TRANSACTION_MESSAGE);
  if (db.client.driverName !== "pg") throwUnusableDatabase("Knex", `it needs the client pg, and this is ${db.client.driverName}`);
  return nodePostgresAdapter({
    acquire: () => db.client.acquireConnection(),
    release(client, broken) {
      // Knex's pool drops a connection with this mark, but only when it is next asked for one.
      if (broken) Object.assign(client as Connection & { end(): Promise<void> }, { __knex__disposed: "broken" }).end().catch(() => undefined);
      db.client.releaseConnection(client);
    },
    runInOrmTransaction: (connection, body, executionPromise) => db.transaction((trx) => body(Object.assign(trx, { executionPromise })), { connection }),
  });
}

/** Prisma's own time limit would roll back in the middle of a nested write, whose rest then commits. */
const NO_TIMEOUT = 2 ** 31 - 1;

/** Prisma's example of row-level security does this. The marker, or the tenant's setting, would be in another transaction. */
const QUERIES_MOVED_MESSAGE = "an extension of this PrismaClient moves queries into a $transaction of its own: pass tx a client without it, and call set_config inside the function";

function prismaAdapter(db: Prisma): Database<unknown> {
  if (!hasProperty(db, "$extends")) throwUnusableDatabase("Prisma", IN_TRANSACTION_MESSAGE);
  if (!/^postgres/.test(db._activeProvider ?? "postgresql")) throwUnusableDatabase("Prisma", `it needs PostgreSQL, and this is ${db._activeProvider}`);
  return {
    async transact(run, isolation) {
      const gate = new TransactionQueryGate(), cancelled = cancelledPgReplicationWaitCounter(db._engineConfig?.adapter?.externalPool);
      let ownStatement: string | undefined, txid: string | undefined, before = 0;
      const $allOperations = ({ args, query, __internalParams }: PrismaOperation): PromiseLike<unknown> => {
        if (__internalParams?.transaction?.kind === "batch") throw new Error(QUERIES_MOVED_MESSAGE);
        return Array.isArray(args) && args[0] === ownStatement ? query(args) : gate.sendQueryIfOpen(() => query(args));
      };
      await db.$extends({ query: { $allOperations } }).$transaction(async (tx) => {
        const query = (statement: string, ...values: string[]): Promise<string | undefined> => queryFirstValue(tx, (ownStatement = statement), ...values);
        await run({ query, lend: (use) => gate.openWhileRunningThenDrain(() => use(tx)) });
        txid = await query("SELECT txid_current()::text");
        before = cancelled.count;
      }, { isolationLevel: isolation && PRISMA_ISOLATION_LEVELS[isolation], timeout: NO_TIMEOUT });
      if (cancelled.count !== before) throw new Error(COMMIT_WARNING_MESSAGE);
      // Prisma does not tell whether COMMIT has rolled back.
      if ((await queryFirstValue(db, "SELECT txid_status($1::text::bigint)", String(txid))) !== "committed") throw new Error("PostgreSQL has not confirmed the COMMIT");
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
function cancelledPgReplicationWaitCounter(pool: unknown): { count: number } {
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

async function queryFirstValue(db: Prisma, statement: string, ...values: string[]): Promise<string | undefined> {
  try {
    return Object.values((await db.$queryRawUnsafe(statement, ...values))[0] ?? {})[0];
  } catch (cause) {
    const { meta, message } = cause as Error & { meta?: { code?: string; driverAdapterError?: { cause?: { originalCode?: string } } } };
    throw Object.assign(new Error(message, { cause }), { code: meta?.driverAdapterError?.cause?.originalCode ?? meta?.code });
  }
}
