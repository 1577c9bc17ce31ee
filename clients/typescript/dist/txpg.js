import { TransactionQueryGate } from "./txgate.js";
export const poolConnectionSource = (pool) => ({ acquire: () => pool.connect(), release: (client, broken) => client.release(broken) });
export function nodePostgresAdapter(source) {
    return {
        transact(run, isolation) {
            const end = withConnectionRollbackOnError(source, async (client) => {
                await client.query(isolation ? `BEGIN ISOLATION LEVEL ${isolation}` : "BEGIN");
                await run({
                    query: async (statement, ...values) => Object.values((await client.query(statement, values)).rows[0] ?? {})[0],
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
async function commitOrThrowOnWarning(client) {
    const notices = client;
    let warned = false;
    const markWarned = () => { warned = true; };
    notices.on("notice", markWarned);
    try {
        const { command } = (await client.query("COMMIT"));
        if (command === "ROLLBACK")
            throw new Error("PostgreSQL rolled back at COMMIT, because a statement had failed");
        if (warned)
            throw new Error(COMMIT_WARNING_MESSAGE);
    }
    finally {
        notices.off("notice", markWarned);
    }
}
async function withConnectionRollbackOnError(source, use) {
    const client = await source.acquire();
    let broken = false;
    const markBroken = () => { broken = true; };
    client.on("error", markBroken); // without a listener a lost connection ends the process
    try {
        await use(client);
    }
    catch (e) {
        await client.query("ROLLBACK").catch(markBroken);
        throw e;
    }
    finally {
        source.release(client, broken);
        client.off("error", markBroken);
    }
}
const BEGIN_STATEMENT = /^\s*(?:begin(?:\s+(?:work|transaction))?|start\s+transaction)\b([\w\s,]*)(?:;\s*)?$/i;
const END_STATEMENT = /^\s*(?:(commit|end)|rollback|abort)(?:\s+(?:work|transaction))?\s*(?:;\s*)?$/i;
/** Each client of Prisma 8 numbers its prepared statements from 1, so the names of two functions would collide on a connection. */
const PRISMA_STATEMENT_NAME = /^pn_\d+$/;
/** The use of a client by one function. */
class ConnectionLentToUserFunction {
    constructor(client) {
        this.client = client;
        this.gate = new TransactionQueryGate();
        this.insideOrmWrapper = false; // an ORM is beginning or ending what it takes for its transaction
        this.inNestedTransaction = false; // the function has begun a transaction of its own
        this.lossListeners = [];
    }
    async runUserFunction(use, source, end) {
        let result;
        const body = (handle) => (result = this.gate.openWhileRunningThenDrain(() => use(handle)));
        this.insideOrmWrapper = Boolean(source.runInOrmTransaction);
        try {
            await (source.runInOrmTransaction ? source.runInOrmTransaction(this.newClientProxy(), body, end) : body(this.newClientProxy()));
        }
        catch (e) {
            if (!result)
                throw e;
        }
        finally {
            this.insideOrmWrapper = false;
            for (const [event, listener] of this.lossListeners)
                this.client.off(event, listener);
        }
        const value = await result;
        if (this.inNestedTransaction)
            this.throwMisuseError("must end the transaction that it has begun");
        if (this.misuse)
            throw this.misuse; // the function has caught it
        return value;
    }
    /** Returns the proxy that the function gets as its client. */
    newClientProxy() {
        // Prisma 8 listens for the loss of each client that is new to it, as every proxy is. Those listeners would pile up on the pool's client.
        const on = (event, listener) => {
            this.client.on(event, listener);
            if (event === "error" || event === "end")
                this.lossListeners.push([event, listener]);
            return proxy;
        };
        const own = { query: this.interceptUserQuery.bind(this), release: () => undefined, on };
        const propertyOwner = (name) => (Object.hasOwn(own, name) ? own : this.client);
        const proxy = new Proxy(this.client, { get: (_, name) => Reflect.get(propertyOwner(name), name), set: (_, name, value) => Reflect.set(propertyOwner(name), name, value) });
        return proxy;
    }
    /** Takes the arguments of `query` in all their forms. */
    interceptUserQuery(config, ...more) {
        if (typeof config !== "string" && !config.submit && PRISMA_STATEMENT_NAME.test(config.name ?? ""))
            config = { ...config, name: undefined };
        const send = this.client.query.bind(this.client);
        const { text = "", callback, submit } = typeof config === "string" ? { text: config } : config;
        if (submit) { // a cursor or a stream
            this.gate.throwIfClosed();
            return send(config, ...more);
        }
        const response = this.insideOrmWrapper && !this.gate.open && (BEGIN_STATEMENT.test(text) || END_STATEMENT.test(text))
            ? Promise.resolve({ command: text, rowCount: null, rows: [] })
            : this.gate.sendQueryIfOpen(() => send(this.rewriteAsSavepoint(text) ?? (callback ? { ...config, callback: undefined } : config), more.find(Array.isArray)));
        const done = [...more, callback].find((argument) => typeof argument === "function");
        if (!done)
            return response;
        response.then((result) => done(null, result), done);
        return undefined;
    }
    /** Returns what takes the place of BEGIN, COMMIT or ROLLBACK, and nothing for other statements. */
    rewriteAsSavepoint(text) {
        const begin = BEGIN_STATEMENT.exec(text), end = END_STATEMENT.exec(text);
        if (!begin && !end)
            return undefined;
        if (begin && this.inNestedTransaction)
            this.throwMisuseError("can have only one transaction of its own at a time");
        if (end && !this.inNestedTransaction)
            this.throwMisuseError("must leave COMMIT and ROLLBACK to tx");
        this.inNestedTransaction = Boolean(begin);
        // PostgreSQL refuses another isolation level than that of the whole.
        if (begin)
            return `SAVEPOINT onced_nested${begin[1].trim() && `; SET TRANSACTION ${begin[1]}`}`;
        return `${end?.[1] ? "" : "ROLLBACK TO SAVEPOINT onced_nested; "}RELEASE SAVEPOINT onced_nested`;
    }
    throwMisuseError(rule) {
        throw (this.misuse ??= new Error(`the function of tx ${rule}`));
    }
}
