// Keeps the key of a wrapped function from being committed while its writes, on a connection that it was given, can still roll back.
import { Uncertain, refused } from "./errors.js";
import { withDoubtReason } from "./naming.js";
import { finished } from "./result.js";
import { isNonArrayObject, isPlainObject } from "./tags.js";
import { TRANSACTION_ADVICE } from "./txnested.js";
import { messageOf } from "./warnings.js";

/** Tells whether the transaction has written or locked rows, and returns a text that each write changes. */
const SQL_WRITES = "SELECT txid_current_if_assigned() IS NOT NULL AS assigned, concat(now(), ' ', sum(n_tup_ins + n_tup_upd + n_tup_del), "
  + "CASE WHEN NOT current_setting('track_counts')::boolean THEN clock_timestamp() END) AS writes FROM pg_stat_xact_all_tables";

interface Writes {
  assigned: boolean;
  writes: string;
}

/** A connection or a transaction of some library. */
interface Handle {
  /** False if it is certainly in no transaction. */
  mayBeInTransaction(): boolean;
  /** Absent if the database is not PostgreSQL. */
  query?(statement: string): PromiseLike<Writes[] | { rows: Writes[] }>;
  /** An object holds it, so the function may have nothing to do with it. */
  isHeld?: boolean;
}

/** The members of all libraries that are used here. Each has only some of them. */
interface Library {
  query(statement: string): Promise<{ rows: Writes[] }>;
  escapeLiteral?: unknown;
  release?: unknown;
  getTransactionStatus?(): string | null;
  $client?: unknown;
  $queryRawUnsafe(statement: string): PromiseLike<Writes[]>;
  $extends?: unknown;
  _activeProvider?: string;
  isTransaction?: boolean;
  isCompleted(): boolean;
  client?: { dialect?: string };
  raw(statement: string): PromiseLike<{ rows: Writes[] }>;
  getExecutor(): { adapter: object };
  executeQuery(query: object): Promise<{ rows: Writes[] }>;
  isCommitted?: boolean;
  isRolledBack?: boolean;
  rollback?: unknown;
  session?: unknown;
  execute(statement: string): PromiseLike<Writes[] | { rows: Writes[] }>;
}

const DRIZZLE_KIND = Symbol.for("drizzle:entityKind");
const HOLDER_DEPTH = 2; // as in this.orders.transaction
const always = (): boolean => true;

/** Recognises a client of node-postgres, and a transaction of Prisma, Knex, Kysely or Drizzle. A pool commits each statement. */
function handleOf(value: unknown): Handle | undefined {
  if ((typeof value !== "object" && typeof value !== "function") || value === null) return undefined;
  const db = value as Library, has = (name: keyof Library): boolean => name in db && typeof db[name] === "function";
  const handle = (mayBeInTransaction: () => boolean, isPostgres: boolean, query: NonNullable<Handle["query"]>): Handle =>
    (isPostgres ? { mayBeInTransaction, query } : { mayBeInTransaction });

  if (has("escapeLiteral") && has("query")) return handle(() => (db.getTransactionStatus ? /[TE]/.test(db.getTransactionStatus() ?? "") : true), true, (sql) => db.query(sql));
  if (has("$queryRawUnsafe")) return db.$extends ? undefined : handle(always, /^postgres/.test(db._activeProvider ?? "postgresql"), (sql) => db.$queryRawUnsafe(sql));
  if (has("isCompleted") && db.isTransaction) return handle(() => !db.isCompleted(), db.client?.dialect === "postgresql", (sql) => db.raw(sql));
  if (has("getExecutor") && db.isTransaction) {
    const node = (sql: string): object => ({ kind: "RawNode", sqlFragments: [sql], parameters: [] });
    return handle(() => !db.isCommitted && !db.isRolledBack, /Postgres/.test(db.getExecutor().adapter.constructor.name),
      (sql) => db.executeQuery({ sql, parameters: [], query: node(sql), queryId: { queryId: "onced" } }));
  }
  if (!has("rollback") || !db.session) return "$client" in db && has("execute") ? handleOf(db.$client) : undefined;
  const kinds: unknown[] = [];
  for (let type = db.constructor; type; type = Object.getPrototypeOf(type)) kinds.push(Reflect.get(type, DRIZZLE_KIND));
  return kinds[0] ? handle(always, kinds.includes("PgTransaction"), (sql) => db.execute(sql)) : undefined;
}

const isInstance = (value: unknown): value is object => isNonArrayObject(value) && !isPlainObject(value) && !ArrayBuffer.isView(value);

/** Reports whether a connection is a client outside of a pool, which all calls may share. The writes of others would then look like the function's. */
const mayBeShared = (db: Library): boolean => ("escapeLiteral" in db ? !db.release : !db.rollback && "$client" in db);

/** Adds the transactions in the fields of a service or a unit of work. It runs no getter of the holder. */
function addHeld(holder: object, depth: number, handles: Handle[]): void {
  try {
    for (const name of Object.keys(holder)) {
      const value: unknown = Object.getOwnPropertyDescriptor(holder, name)?.value, handle = handleOf(value);
      if (handle && !mayBeShared(value as Library)) handles.push({ ...handle, isHeld: true });
      if (!handle && depth > 1 && isInstance(value)) addHeld(value, depth - 1, handles);
    }
  } catch {
    // a proxy that refuses to be read
  }
}

/** Returns the connections among arguments and the fields of plain ones, and the transactions that `self` or an instance among them holds. */
export function handlesAmong(self: unknown, args: unknown[]): Handle[] {
  const handles: Handle[] = [];
  if (isNonArrayObject(self)) addHeld(self, HOLDER_DEPTH, handles);
  for (const argument of args) {
    const own = handleOf(argument);
    if (own) handles.push(own);
    else if (isInstance(argument)) addHeld(argument, HOLDER_DEPTH, handles);
    if (own || !isNonArrayObject(argument) || !isPlainObject(argument)) continue;
    for (const name of Object.keys(argument)) {
      const value: unknown = Object.getOwnPropertyDescriptor(argument, name)?.value, field = handleOf(value);
      if (field) handles.push(field);
      else if (isInstance(value)) addHeld(value, HOLDER_DEPTH - 1, handles);
    }
  }
  return handles;
}

/** Returns undefined outside of a transaction. */
async function writesOn(handle: Handle): Promise<Writes | undefined> {
  if (!handle.mayBeInTransaction()) return undefined;
  try {
    if (!handle.query) throw new Error("its database is not PostgreSQL");
    const found = await handle.query(SQL_WRITES);
    return (Array.isArray(found) ? found : found.rows)[0];
  } catch (e) {
    if (handle.isHeld) return undefined; // an object may keep a transaction that has ended
    throw e;
  }
}

/** The wrapped functions of a client that were found to leave writes uncommitted. */
export class UncommittedWrites {
  private readonly functions = new Set<string>();

  /** Calls `once` with work that fails if `run` leaves writes on a handle. `identity` is the same for all closures of a function. */
  async watch<R>(handles: Handle[], operation: string, identity: string, run: () => unknown, once: (work: () => Promise<unknown>) => Promise<R>): Promise<R> {
    const name = operation || "the function";
    if (this.functions.has(identity)) throw refused("invalid_request", `an earlier call of ${name} left uncommitted writes on the connection that it got. ${TRANSACTION_ADVICE}`);
    const before = await Promise.all(handles.map(writesOn)).catch((cause: unknown) => {
      throw refused("invalid_request", `${name} got a transaction whose writes cannot be seen (${messageOf(cause)}). ${TRANSACTION_ADVICE}`, { cause });
    });

    let fault: Error | undefined;
    try {
      return await once(async () => {
        const value = await finished(await run()), after = await Promise.all(handles.map(writesOn));
        if (!after.some((now, i) => now?.assigned && now.writes !== before[i]?.writes)) return value;
        this.functions.add(identity);
        fault = new Error(`${name} left uncommitted writes on the connection that it got, and they can still roll back. ${TRANSACTION_ADVICE}`);
        throw withDoubtReason(fault, "the function left uncommitted writes");
      });
    } catch (e) {
      if (!fault || !(e instanceof Uncertain)) throw e;
      throw new Uncertain(`${e.message}. ${fault.message}`, String(e.key), e.token, { cause: fault });
    }
  }
}
