"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.WARNED = exports.fromPool = void 0;
exports.nodePostgres = nodePostgres;
const txgate_js_1 = require("./txgate.js");
const fromPool = (pool) => ({ acquire: () => pool.connect(), release: (client, broken) => client.release(broken) });
exports.fromPool = fromPool;
function nodePostgres(source) {
    return {
        transact(run, isolation) {
            const end = connected(source, async (client) => {
                await client.query(isolation ? `BEGIN ISOLATION LEVEL ${isolation}` : "BEGIN");
                await run({
                    query: async (statement, ...values) => Object.values((await client.query(statement, values)).rows[0] ?? {})[0],
                    lend: (use) => new Loan(client).lend(use, source, end),
                });
                await commit(client);
            });
            return end;
        },
    };
}
/** Such a COMMIT succeeds, although the standby may lack the transaction. */
exports.WARNED = "PostgreSQL has warned at COMMIT, as it does when a wait for a synchronous standby is cancelled";
async function commit(client) {
    const notices = client;
    let warned = false;
    const warn = () => { warned = true; };
    notices.on("notice", warn);
    try {
        const { command } = (await client.query("COMMIT"));
        if (command === "ROLLBACK")
            throw new Error("PostgreSQL rolled back at COMMIT, because a statement had failed");
        if (warned)
            throw new Error(exports.WARNED);
    }
    finally {
        notices.off("notice", warn);
    }
}
async function connected(source, use) {
    const client = await source.acquire();
    let broken = false;
    const broke = () => { broken = true; };
    client.on("error", broke); // without a listener a lost connection ends the process
    try {
        await use(client);
    }
    catch (e) {
        await client.query("ROLLBACK").catch(broke);
        throw e;
    }
    finally {
        source.release(client, broken);
        client.off("error", broke);
    }
}
const BEGIN = /^\s*(?:begin(?:\s+(?:work|transaction))?|start\s+transaction)\b([\w\s,]*)(?:;\s*)?$/i;
const END = /^\s*(?:(commit|end)|rollback|abort)(?:\s+(?:work|transaction))?\s*(?:;\s*)?$/i;
/** The use of a client by one function. */
class Loan {
    constructor(client) {
        this.client = client;
        this.gate = new txgate_js_1.Gate();
        this.entering = false; // an ORM is beginning or ending what it takes for its transaction
        this.nested = false; // the function has begun a transaction of its own
    }
    async lend(use, source, end) {
        let result;
        const body = (handle) => (result = this.gate.during(() => use(handle)));
        this.entering = Boolean(source.enter);
        try {
            await (source.enter ? source.enter(this.handle(), body, end) : body(this.handle()));
        }
        catch (e) {
            if (!result)
                throw e;
        }
        finally {
            this.entering = false;
        }
        const value = await result;
        if (this.nested)
            this.refuse("must end the transaction that it has begun");
        if (this.misuse)
            throw this.misuse; // the function has caught it
        return value;
    }
    /** Returns what passes for the client. */
    handle() {
        const own = { query: this.query.bind(this), release: () => undefined };
        const holder = (name) => (Object.hasOwn(own, name) ? own : this.client);
        return new Proxy(this.client, { get: (_, name) => Reflect.get(holder(name), name), set: (_, name, value) => Reflect.set(holder(name), name, value) });
    }
    /** Takes the arguments of `query` in all their forms. */
    query(config, ...more) {
        const send = this.client.query.bind(this.client);
        const { text = "", callback, submit } = typeof config === "string" ? { text: config } : config;
        if (submit) { // a cursor or a stream
            this.gate.admit();
            return send(config, ...more);
        }
        const response = this.entering && !this.gate.open && (BEGIN.test(text) || END.test(text))
            ? Promise.resolve({ command: text, rowCount: null, rows: [] })
            : this.gate.pass(() => send(this.savepoint(text) ?? (callback ? { ...config, callback: undefined } : config), more.find(Array.isArray)));
        const done = [...more, callback].find((argument) => typeof argument === "function");
        if (!done)
            return response;
        response.then((result) => done(null, result), done);
        return undefined;
    }
    /** Returns what takes the place of BEGIN, COMMIT or ROLLBACK, and nothing for other statements. */
    savepoint(text) {
        const begin = BEGIN.exec(text), end = END.exec(text);
        if (!begin && !end)
            return undefined;
        if (begin && this.nested)
            this.refuse("can have only one transaction of its own at a time");
        if (end && !this.nested)
            this.refuse("must leave COMMIT and ROLLBACK to tx");
        this.nested = Boolean(begin);
        // PostgreSQL refuses another isolation level than that of the whole.
        if (begin)
            return `SAVEPOINT onced_nested${begin[1].trim() && `; SET TRANSACTION ${begin[1]}`}`;
        return `${end?.[1] ? "" : "ROLLBACK TO SAVEPOINT onced_nested; "}RELEASE SAVEPOINT onced_nested`;
    }
    refuse(rule) {
        throw (this.misuse ??= new Error(`the function of tx ${rule}`));
    }
}
