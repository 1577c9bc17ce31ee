// The adapter of `tx` for node-postgres. Drizzle and Knex run on top of it.
import type { Database } from "./tx.js";
import { TransactionQueryGate } from "./txgate.js";

/** What `tx` needs of a pooled client of node-postgres. */
export interface Connection {
  query(text: string, values?: unknown[]): Promise<{ rowCount: number | null; rows: Record<string, unknown>[] }>;
  release(destroy?: boolean): void;
  on(event: "error", listener: () => void): unknown;
  off(event: "error", listener: () => void): unknown;
}

/** What `tx` needs of a Pool of node-postgres. */
export interface Pool<C extends Connection> {
  readonly totalCount: number;
  connect(): Promise<C>;
  /** Not called. The compiler infers C only if both overloads are here. */
  connect(callback: never): void;
}

/** Where the clients come from, and what the function gets in place of one. */
export interface ConnectionSource {
  acquire(): Promise<Connection>;
  release(client: Connection, broken: boolean): void;
  /** Calls `body` in an ORM's transaction on `client`. `end` settles as the real one ends. */
  runInOrmTransaction?(client: Connection, body: (handle: unknown) => Promise<unknown>, end: Promise<unknown>): PromiseLike<unknown>;
}

export const poolConnectionSource = (pool: Pool<Connection>): ConnectionSource => ({ acquire: () => pool.connect(), release: (client, broken) => client.release(broken) });

export function nodePostgresAdapter(source: ConnectionSource): Database<unknown> {
  return {
    transact(run, isolation) {
      const end: Promise<void> = withConnectionRollbackOnError(source, async (client) => {
        await client.query(isolation ? `BEGIN ISOLATION LEVEL ${isolation}` : "BEGIN");
        await run({
          query: async (statement, ...values) => Object.values((await client.query(statement, values)).rows[0] ?? {})[0] as string | undefined,
          lend: (use) => new ConnectionLentToUserFunction(client).runUserFunction(use, source, end),
        });
        await commitOrThrowOnWarning(client);
      });
      return end;
    },
  };
}

/** Such a COMMIT succeeds, although the standby may lack the transaction. */
export const COMMIT_WARNING_MESSAGE = "PostgreSQL has warned at COMMIT, as it does when a wait for a synchronous standby is cancelled";

async function commitOrThrowOnWarning(client: Connection): Promise<void> {
  const notices = client as unknown as Record<"on" | "off", (event: "notice", listener: () => void) => unknown>;
  let warned = false;
  const markWarned = (): void => { warned = true; };
  notices.on("notice", markWarned);
  try {
    const { command } = (await client.query("COMMIT")) as { command?: string };
    if (command === "ROLLBACK") throw new Error("PostgreSQL rolled back at COMMIT, because a statement had failed");
    if (warned) throw new Error(COMMIT_WARNING_MESSAGE);
  } finally {
    notices.off("notice", markWarned);
  }
}

async function withConnectionRollbackOnError(source: ConnectionSource, use: (client: Connection) => Promise<void>): Promise<void> {
  const client = await source.acquire();
  let broken = false;
  const markBroken = (): void => { broken = true; };
  client.on("error", markBroken); // without a listener a lost connection ends the process
  try {
    await use(client);
  } catch (e) {
    await client.query("ROLLBACK").catch(markBroken);
    throw e;
  } finally {
    source.release(client, broken);
    client.off("error", markBroken);
  }
}

type Callback = (error: unknown, result?: unknown) => void;
type QueryConfig = string | { text?: string; name?: string; callback?: unknown; submit?: unknown };

const BEGIN_STATEMENT = /^\s*(?:begin(?:\s+(?:work|transaction))?|start\s+transaction)\b([\w\s,]*)(?:;\s*)?$/i;
const END_STATEMENT = /^\s*(?:(commit|end)|rollback|abort)(?:\s+(?:work|transaction))?\s*(?:;\s*)?$/i;
/** Each client of Prisma 8 numbers its prepared statements from 1, so the names of two functions would collide on a connection. */
const PRISMA_STATEMENT_NAME = /^pn_\d+$/;

/** The use of a client by one function. */
class ConnectionLentToUserFunction {
  private readonly gate = new TransactionQueryGate();
  private insideOrmWrapper = false; // an ORM is beginning or ending what it takes for its transaction
  private inNestedTransaction = false; // the function has begun a transaction of its own
  private misuse?: Error;
  private readonly lossListeners: [event: string, listener: () => void][] = [];

  constructor(private readonly client: Connection) {}

  async runUserFunction<T>(use: (handle: unknown) => Promise<T>, source: ConnectionSource, end: Promise<unknown>): Promise<T> {
    let result: Promise<T> | undefined;
    const body = (handle: unknown): Promise<T> => (result = this.gate.openWhileRunningThenDrain(() => use(handle)));
    this.insideOrmWrapper = Boolean(source.runInOrmTransaction);
    try {
      await (source.runInOrmTransaction ? source.runInOrmTransaction(this.newClientProxy(), body, end) : body(this.newClientProxy()));
    } catch (e) {
      if (!result) throw e;
    } finally {
      this.insideOrmWrapper = false;
      for (const [event, listener] of this.lossListeners) this.client.off(event as "error", listener);
    }
    const value = await (result as Promise<T>);
    if (this.inNestedTransaction) this.throwMisuseError("must end the transaction that it has begun");
    if (this.misuse) throw this.misuse; // the function has caught it
    return value;
  }

  /** Returns the proxy that the function gets as its client. */
  private newClientProxy(): Connection {
    // Prisma 8 listens for the loss of each client that is new to it, as every proxy is. Those listeners would pile up on the pool's client.
    const on = (event: string, listener: () => void): Connection => {
      this.client.on(event as "error", listener);
      if (event === "error" || event === "end") this.lossListeners.push([event, listener]);
      return proxy;
    };
    const own = { query: this.interceptUserQuery.bind(this), release: () => undefined, on };
    const propertyOwner = (name: PropertyKey): object => (Object.hasOwn(own, name) ? own : this.client);
    const proxy = new Proxy(this.client, { get: (_, name) => Reflect.get(propertyOwner(name), name), set: (_, name, value) => Reflect.set(propertyOwner(name), name, value) });
    return proxy;
  }

  /** Takes the arguments of `query` in all their forms. */
  private interceptUserQuery(config: QueryConfig, ...more: unknown[]): unknown {
    if (typeof config !== "string" && !config.submit && PRISMA_STATEMENT_NAME.test(config.name ?? "")) config = { ...config, name: undefined };
    const send = this.client.query.bind(this.client) as (...args: unknown[]) => Promise<unknown>;
    const { text = "", callback, submit } = typeof config === "string" ? { text: config } as Exclude<QueryConfig, string> : config;
    if (submit) { // a cursor or a stream
      this.gate.throwIfClosed();
      return send(config, ...more);
    }
    const response = this.insideOrmWrapper && !this.gate.open && (BEGIN_STATEMENT.test(text) || END_STATEMENT.test(text))
      ? Promise.resolve({ command: text, rowCount: null, rows: [] })
      : this.gate.sendQueryIfOpen(() => send(this.rewriteAsSavepoint(text) ?? (callback ? { ...(config as object), callback: undefined } : config), more.find(Array.isArray)));
    const done = [...more, callback].find((argument): argument is Callback => typeof argument === "function");
    if (!done) return response;
    response.then((result) => done(null, result), done);
    return undefined;
  }

  /** Returns what takes the place of BEGIN, COMMIT or ROLLBACK, and nothing for other statements. */
  private rewriteAsSavepoint(text: string): string | undefined {
    const begin = BEGIN_STATEMENT.exec(text), end = END_STATEMENT.exec(text);
    if (!begin && !end) return undefined;
    if (begin && this.inNestedTransaction) this.throwMisuseError("can have only one transaction of its own at a time");
    if (end && !this.inNestedTransaction) this.throwMisuseError("must leave COMMIT and ROLLBACK to tx");
    this.inNestedTransaction = Boolean(begin);
    // PostgreSQL refuses another isolation level than that of the whole.
    if (begin) return `SAVEPOINT onced_nested${begin[1].trim() && `; SET TRANSACTION ${begin[1]}`}`;
    return `${end?.[1] ? "" : "ROLLBACK TO SAVEPOINT onced_nested; "}RELEASE SAVEPOINT onced_nested`;
  }

  private throwMisuseError(rule: string): never {
    throw (this.misuse ??= new Error(`the function of tx ${rule}`));
  }
}
