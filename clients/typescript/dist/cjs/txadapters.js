"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.adapt = adapt;
const txgate_js_1 = require("./txgate.js");
const txpg_js_1 = require("./txpg.js");
const LEVELS = { "read committed": "ReadCommitted", "repeatable read": "RepeatableRead", serializable: "Serializable" };
const IN_TRANSACTION = "it is a transaction, which could still roll back";
const has = (value, name) => value?.[name] !== undefined;
const isPool = (value) => typeof value?.totalCount === "number";
function refuse(name, why) {
    throw new TypeError(`the ${name} adapter of tx cannot use this object: ${why}`);
}
/** Returns the adapter for what was passed to `tx`, or throws if there is none. */
function adapt(db, isolation) {
    if (isolation !== undefined && !Object.hasOwn(LEVELS, isolation))
        throw new TypeError(`isolation must be one of: ${Object.keys(LEVELS).join(", ")}`);
    if (isPool(db))
        return (0, txpg_js_1.nodePostgres)((0, txpg_js_1.fromPool)(db));
    if (has(db, "$queryRawUnsafe"))
        return prisma(db);
    if (has(db, "transact"))
        return db;
    if (has(db, "transactionProvider") && has(db, "client"))
        return knex(db);
    if (has(db, "transaction") && has(db, "session"))
        return drizzle(db);
    throw new TypeError("tx needs a Pool of node-postgres, a PrismaClient, a Drizzle database or a Knex instance. A single client may be inside another transaction");
}
function drizzle(db) {
    const primary = db.$primary ?? db, { session } = primary;
    if (has(db, "rollback"))
        refuse("Drizzle", IN_TRANSACTION);
    const kind = primary.constructor[Symbol.for("drizzle:entityKind")];
    if (kind !== "NodePgDatabase" || !isPool(session.client))
        refuse("Drizzle", "it needs drizzle-orm/node-postgres with a Pool");
    return (0, txpg_js_1.nodePostgres)({ ...(0, txpg_js_1.fromPool)(session.client), enter: (client, body) => Object.assign(Object.create(session), { client }).transaction(body) });
}
function knex(db) {
    if (db.isTransaction)
        refuse("Knex", IN_TRANSACTION);
    if (db.client.driverName !== "pg")
        refuse("Knex", `it needs the client pg, and this is ${db.client.driverName}`);
    return (0, txpg_js_1.nodePostgres)({
        acquire: () => db.client.acquireConnection(),
        release(client, broken) {
            // Knex's pool drops a connection with this mark, but only when it is next asked for one.
            if (broken)
                Object.assign(client, { __knex__disposed: "broken" }).end().catch(() => undefined);
            db.client.releaseConnection(client);
        },
        enter: (connection, body, executionPromise) => db.transaction((trx) => body(Object.assign(trx, { executionPromise })), { connection }),
    });
}
/** Prisma's own time limit would roll back in the middle of a nested write, whose rest then commits. */
const NO_TIMEOUT = 2 ** 31 - 1;
/** Prisma's example of row-level security does this. The marker, or the tenant's setting, would be in another transaction. */
const MOVED = "an extension of this PrismaClient moves queries into a $transaction of its own: pass tx a client without it, and call set_config inside the function";
function prisma(db) {
    if (!has(db, "$extends"))
        refuse("Prisma", IN_TRANSACTION);
    if (!/^postgres/.test(db._activeProvider ?? "postgresql"))
        refuse("Prisma", `it needs PostgreSQL, and this is ${db._activeProvider}`);
    return {
        async transact(run, isolation) {
            const gate = new txgate_js_1.Gate(), cancelled = cancelledWaits(db._engineConfig?.adapter?.externalPool);
            let own, txid, before = 0;
            const $allOperations = ({ args, query, __internalParams }) => {
                if (__internalParams?.transaction?.kind === "batch")
                    throw new Error(MOVED);
                return Array.isArray(args) && args[0] === own ? query(args) : gate.pass(() => query(args));
            };
            await db.$extends({ query: { $allOperations } }).$transaction(async (tx) => {
                const query = (statement, ...values) => firstText(tx, (own = statement), ...values);
                await run({ query, lend: (use) => gate.during(() => use(tx)) });
                txid = await query("SELECT txid_current()::text");
                before = cancelled.count;
            }, { isolationLevel: isolation && LEVELS[isolation], timeout: NO_TIMEOUT });
            if (cancelled.count !== before)
                throw new Error(txpg_js_1.WARNED);
            // Prisma does not tell whether COMMIT has rolled back.
            if ((await firstText(db, "SELECT txid_status($1::text::bigint)", String(txid))) !== "committed")
                throw new Error("PostgreSQL has not confirmed the COMMIT");
        },
    };
}
const watchedPools = new WeakMap();
/**
 * Counts the cancelled waits for a standby on all connections of a pool, because Prisma shows neither warnings nor
 * the connection of a transaction. A pool that Prisma's adapter has made for itself is out of reach.
 */
function cancelledWaits(pool) {
    if (!isPool(pool))
        return { count: 0 };
    const known = watchedPools.get(pool);
    if (known)
        return known;
    const cancelled = { count: 0 }, watched = new WeakSet();
    pool.on("acquire", (client) => {
        if (watched.has(client))
            return;
        watched.add(client);
        client.on("notice", ({ routine }) => {
            if (routine === "SyncRepWaitForLSN")
                cancelled.count++;
        });
    });
    watchedPools.set(pool, cancelled);
    return cancelled;
}
async function firstText(db, statement, ...values) {
    try {
        return Object.values((await db.$queryRawUnsafe(statement, ...values))[0] ?? {})[0];
    }
    catch (cause) {
        const { meta, message } = cause;
        throw Object.assign(new Error(message, { cause }), { code: meta?.driverAdapterError?.cause?.originalCode ?? meta?.code });
    }
}
