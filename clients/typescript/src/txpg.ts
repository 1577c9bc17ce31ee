// The adapter of `tx` for node-postgres. Drizzle and Knex run on top of it.
import type { Database } from "./tx.js";
import { Gate } from "./txgate.js";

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
export interface Source {
  acquire(): Promise<Connection>;
  release(client: Connection, broken: boolean): void;
  /** Calls `body` in an ORM's transaction on `client`. `end` settles as the real one ends. */
  enter?(client: Connection, body: (handle: unknown) => Promise<unknown>, end: Promise<unknown>): PromiseLike<unknown>;
}

export const fromPool = (pool: Pool<Connection>): Source => ({ acquire: () => pool.connect(), release: (client, broken) => client.release(broken) });

export function nodePostgres(source: Source): Database<unknown> {
  return {
    transact(run, isolation) {
      const end: Promise<void> = connected(source, async (client) => {
        await client.query(isolation ? `BEGIN ISOLATION LEVEL ${isolation}` : "BEGIN");
        await run({
          query: async (statement, ...values) => Object.values((await client.query(statement, values)).rows[0] ?? {})[0] as string | undefined,
          lend: (use) => new Loan(client).lend(use, source, end),
        });
        await commit(client);
      });
      return end;
    },
  };
}

/** Such a COMMIT succeeds, although the standby may lack the transaction. */
export const WARNED = "PostgreSQL has warned at COMMIT, as it does when a wait for a synchronous standby is cancelled";

async function commit(client: Connection): Promise<void> {
  const notices = client as unknown as Record<"on" | "off", (event: "notice", listener: () => void) => unknown>;
  let warned = false;
  const warn = (): void => { warned = true; };
  notices.on("notice", warn);
  try {
    const { command } = (await client.query("COMMIT")) as { command?: string };
    if (command === "ROLLBACK") throw new Error("PostgreSQL rolled back at COMMIT, because a statement had failed");
    if (warned) throw new Error(WARNED);
  } finally {
    notices.off("notice", warn);
  }
}

async function connected(source: Source, use: (client: Connection) => Promise<void>): Promise<void> {
  const client = await source.acquire();
  let broken = false;
  const broke = (): void => { broken = true; };
  client.on("error", broke); // without a listener a lost connection ends the process
  try {
    await use(client);
  } catch (e) {
    await client.query("ROLLBACK").catch(broke);
    throw e;
  } finally {
    source.release(client, broken);
    client.off("error", broke);
  }
}

type Callback = (error: unknown, result?: unknown) => void;
type Config = string | { text?: string; callback?: unknown; submit?: unknown };

const BEGIN = /^\s*(?:begin(?:\s+(?:work|transaction))?|start\s+transaction)\b([\w\s,]*)(?:;\s*)?$/i;
const END = /^\s*(?:(commit|end)|rollback|abort)(?:\s+(?:work|transaction))?\s*(?:;\s*)?$/i;

/** The use of a client by one function. */
class Loan {
  private readonly gate = new Gate();
  private entering = false; // an ORM is beginning or ending what it takes for its transaction
  private nested = false; // the function has begun a transaction of its own
  private misuse?: Error;

  constructor(private readonly client: Connection) {}

  async lend<T>(use: (handle: unknown) => Promise<T>, source: Source, end: Promise<unknown>): Promise<T> {
    let result: Promise<T> | undefined;
    const body = (handle: unknown): Promise<T> => (result = this.gate.during(() => use(handle)));
    this.entering = Boolean(source.enter);
    try {
      await (source.enter ? source.enter(this.handle(), body, end) : body(this.handle()));
    } catch (e) {
      if (!result) throw e;
    } finally {
      this.entering = false;
    }
    const value = await (result as Promise<T>);
    if (this.nested) this.refuse("must end the transaction that it has begun");
    if (this.misuse) throw this.misuse; // the function has caught it
    return value;
  }

  /** Returns what passes for the client. */
  private handle(): Connection {
    const own = { query: this.query.bind(this), release: () => undefined };
    const holder = (name: PropertyKey): object => (Object.hasOwn(own, name) ? own : this.client);
    return new Proxy(this.client, { get: (_, name) => Reflect.get(holder(name), name), set: (_, name, value) => Reflect.set(holder(name), name, value) });
  }

  /** Takes the arguments of `query` in all their forms. */
  private query(config: Config, ...more: unknown[]): unknown {
    const send = this.client.query.bind(this.client) as (...args: unknown[]) => Promise<unknown>;
    const { text = "", callback, submit } = typeof config === "string" ? { text: config } as Exclude<Config, string> : config;
    if (submit) { // a cursor or a stream
      this.gate.admit();
      return send(config, ...more);
    }
    const response = this.entering && !this.gate.open && (BEGIN.test(text) || END.test(text))
      ? Promise.resolve({ command: text, rowCount: null, rows: [] })
      : this.gate.pass(() => send(this.savepoint(text) ?? (callback ? { ...(config as object), callback: undefined } : config), more.find(Array.isArray)));
    const done = [...more, callback].find((argument): argument is Callback => typeof argument === "function");
    if (!done) return response;
    response.then((result) => done(null, result), done);
    return undefined;
  }

  /** Returns what takes the place of BEGIN, COMMIT or ROLLBACK, and nothing for other statements. */
  private savepoint(text: string): string | undefined {
    const begin = BEGIN.exec(text), end = END.exec(text);
    if (!begin && !end) return undefined;
    if (begin && this.nested) this.refuse("can have only one transaction of its own at a time");
    if (end && !this.nested) this.refuse("must leave COMMIT and ROLLBACK to tx");
    this.nested = Boolean(begin);
    // PostgreSQL refuses another isolation level than that of the whole.
    if (begin) return `SAVEPOINT onced_nested${begin[1].trim() && `; SET TRANSACTION ${begin[1]}`}`;
    return `${end?.[1] ? "" : "ROLLBACK TO SAVEPOINT onced_nested; "}RELEASE SAVEPOINT onced_nested`;
  }

  private refuse(rule: string): never {
    throw (this.misuse ??= new Error(`the function of tx ${rule}`));
  }
}
