"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.adapt = adapt;
const txgate_js_1 = require("./txgate.js");
const txpg_js_1 = require("./txpg.js");
const PRISMA_ISOLATION_LEVELS = { "read committed": "ReadCommitted", "repeatable read": "RepeatableRead", serializable: "Serializable" };
const IN_TRANSACTION_MESSAGE = "it is a transaction, which could still roll back";
/** That client hides its connections, and so the warning of a COMMIT that a standby may lack. */
const PRISMA_8_MESSAGE = "with Prisma 8, pass tx a Pool of node-postgres, and create a client on the connection that the function gets: "
    + "client.tx(pool, call, (pg) => postgres({ contract, pg, verifyContractSignature: false }).orm...)";
const hasProperty = (value, name) => value?.[name] !== undefined;
const isPool = (value) => typeof value?.totalCount === "number";
function throwUnusableDatabase(name, why) {
    throw new TypeError(`the ${name} adapter of tx cannot use this object: ${why}`);
}
/** Returns the adapter for what was passed to `tx`, or throws if there is none. */
function adapt(db, isolation) {
    if (isolation !== undefined && !Object.hasOwn(PRISMA_ISOLATION_LEVELS, isolation))
        throw new TypeError(`isolation must be one of: ${Object.keys(PRISMA_ISOLATION_LEVELS).join(", ")}`);
    if (isPool(db))
        return (0, txpg_js_1.nodePostgresAdapter)((0, txpg_js_1.poolConnectionSource)(db));
    if (hasProperty(db, "$queryRawUnsafe"))
        return prismaAdapter(db);
    if (hasProperty(db, "transact"))
        return db;
    if (hasProperty(db, "transactionProvider") && hasProperty(db, "client"))
        return knexAdapter(db);
    if (hasProperty(db, "transaction") && hasProperty(db, "session"))
        return drizzleAdapter(db);
    if (hasProperty(db, "orm") && hasProperty(db, "transaction"))
        throw new TypeError(PRISMA_8_MESSAGE);
    throw new TypeError("tx needs a Pool of node-postgres, a PrismaClient, a Drizzle database or a Knex instance. A single client may be inside another transaction");
}
function drizzleAdapter(db) {
    const primary = db.$primary ?? db, { session } = primary;
    if (hasProperty(db, "rollback"))
        throwUnusableDatabase("Drizzle", IN_TRANSACTION_MESSAGE);
    const kind = primary.constructor[Symbol.for("drizzle:entityKind")];
    if (kind !== "NodePgDatabase" || !isPool(session.client))
        throwUnusableDatabase("Drizzle", "it needs drizzle-orm/node-postgres with a Pool");
    return (0, txpg_js_1.nodePostgresAdapter)({
        ...(0, txpg_js_1.poolConnectionSource)(session.client),
        runInOrmTransaction: (client, body) => Object.assign(Object.create(session), { client }).transaction(body),
    });
}
function knexAdapter(db) {
    if (db.isTransaction)
        throwUnusableDatabase("Knex", IN_TRANSACTION_MESSAGE);
    if (db.client.driverName !== "pg")
        throwUnusableDatabase("Knex", `it needs the client pg, and this is ${db.client.driverName}`);
    return (0, txpg_js_1.nodePostgresAdapter)({
        acquire: () => db.client.acquireConnection(),
        release(client, broken) {
            // Knex's pool drops a connection with this mark, but only when it is next asked for one.
            if (broken)
                Object.assign(client, { __knex__disposed: "broken" }).end().catch(() => undefined);
            db.client.releaseConnection(client);
        },
        runInOrmTransaction: (connection, body, executionPromise) => db.transaction((trx) => body(Object.assign(trx, { executionPromise })), { connection }),
    });
}
/** Prisma's own time limit would roll back in the middle of a nested write, whose rest then commits. */
const NO_TIMEOUT = 2 ** 31 - 1;
/** Prisma's example of row-level security does this. The marker, or the tenant's setting, would be in another transaction. */
const QUERIES_MOVED_MESSAGE = "an extension of this PrismaClient moves queries into a $transaction of its own: pass tx a client without it, and call set_config inside the function";
function prismaAdapter(db) {
    if (!hasProperty(db, "$extends"))
        throwUnusableDatabase("Prisma", IN_TRANSACTION_MESSAGE);
    if (!/^postgres/.test(db._activeProvider ?? "postgresql"))
        throwUnusableDatabase("Prisma", `it needs PostgreSQL, and this is ${db._activeProvider}`);
    return {
        async transact(run, isolation) {
            const gate = new txgate_js_1.TransactionQueryGate(), cancelled = cancelledPgReplicationWaitCounter(db._engineConfig?.adapter?.externalPool);
            let ownStatement, txid, before = 0;
            const $allOperations = ({ args, query, __internalParams }) => {
                if (__internalParams?.transaction?.kind === "batch")
                    throw new Error(QUERIES_MOVED_MESSAGE);
                return Array.isArray(args) && args[0] === ownStatement ? query(args) : gate.sendQueryIfOpen(() => query(args));
            };
            await db.$extends({ query: { $allOperations } }).$transaction(async (tx) => {
                const query = (statement, ...values) => queryFirstValue(tx, (ownStatement = statement), ...values);
                await run({ query, lend: (use) => gate.openWhileRunningThenDrain(() => use(tx)) });
                txid = await query("SELECT txid_current()::text");
                before = cancelled.count;
            }, { isolationLevel: isolation && PRISMA_ISOLATION_LEVELS[isolation], timeout: NO_TIMEOUT });
            if (cancelled.count !== before)
                throw new Error(txpg_js_1.COMMIT_WARNING_MESSAGE);
            // Prisma does not tell whether COMMIT has rolled back.
            if ((await queryFirstValue(db, "SELECT txid_status($1::text::bigint)", String(txid))) !== "committed")
                throw new Error("PostgreSQL has not confirmed the COMMIT");
        },
    };
}
const watchedPools = new WeakMap();
/**
 * Counts the cancelled waits for a standby on all connections of a pool, because Prisma shows neither warnings nor
 * the connection of a transaction. A pool that Prisma's adapter has made for itself is out of reach.
 */
function cancelledPgReplicationWaitCounter(pool) {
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
async function queryFirstValue(db, statement, ...values) {
    try {
        return Object.values((await db.$queryRawUnsafe(statement, ...values))[0] ?? {})[0];
    }
    catch (cause) {
        const { meta, message } = cause;
        throw Object.assign(new Error(message, { cause }), { code: meta?.driverAdapterError?.cause?.originalCode ?? meta?.code });
    }
}
