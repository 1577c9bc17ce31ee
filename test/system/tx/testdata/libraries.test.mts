// Tests the types of tx and what only one library has, in the database of schema.sql at DATABASE_URL.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import test, { after } from "node:test";
import { PrismaPg } from "@prisma/adapter-pg";
import postgres from "@prisma/orm-postgres/runtime";
import { contractFromJson } from "@prisma/orm-postgres/static";
import { drizzle } from "drizzle-orm/node-postgres";
import { pgTable, serial, text, withReplicas } from "drizzle-orm/pg-core";
import { drizzle as drizzleOverHttp } from "drizzle-orm/pg-proxy";
import knexOf, { type Knex } from "knex";
import { Database, Failed, NotStarted, TransactionOf } from "onced";
import { Cluster } from "onced/oncedtest";
import pg from "pg";
import type { Contract } from "./contract.js";
import { PrismaClient } from "./prisma/index.js";

const connectionString = process.env.DATABASE_URL, pool = new pg.Pool({ connectionString });
const orders = pgTable("orders", { id: serial(), key: text() }), db = drizzle(pool, { schema: { orders } });
const knex = knexOf({ client: "pg", connection: connectionString });
const prisma = new PrismaClient({ adapter: new PrismaPg(pool), transactionOptions: { maxWait: 60_000 } });
const contract = contractFromJson<Contract>(JSON.parse(readFileSync("contract.json", "utf8")));
const cluster = new Cluster(), client = cluster.client(), never = (): never => assert.fail("it ran");
const count = async (key: string) => (await pool.query("SELECT FROM orders WHERE key = $1", [key])).rowCount;
after(() => Promise.all([pool.end(), knex.destroy()]));

test("the function gets the transaction of its library, with its types", async () => {
  const key = randomUUID(), call = () => ({ key: randomUUID(), isolation: "repeatable read" as const });
  const extended = prisma.$extends({ result: { order: { label: { needs: { id: true }, compute: ({ id }) => `#${id}` } } } });
  const ids: number[] = [
    (await client.tx(prisma, call(), (tx) => tx.order.create({ data: { key, receipt: "" } }))).id,
    await client.tx(extended, call(), async (tx) => Number((await tx.order.create({ data: { key, receipt: "" } })).label.slice(1))),
    (await client.tx(db, call(), (tx) => tx.insert(orders).values({ key }).returning().execute()))[0].id,
    await client.tx(withReplicas(db, [db]), call(), async (tx) => (await tx.insert(orders).values({ key }), (await tx.query.orders.findMany()).length)),
    await client.tx(knex, call(), async (trx) => (assert.ok(trx.isTransaction && !trx.isCompleted()), (await trx("orders").insert({ key }, "id"))[0].id)),
  ];
  assert.deepEqual(ids, [1, 2, 3, 4, 5]);
  // @ts-expect-error: a transaction has no such model
  await assert.rejects(client.tx(prisma, call(), (tx) => tx.invoice.count()), NotStarted);
  // @ts-expect-error: nor such a table
  await assert.rejects(client.tx(db, call(), (tx) => tx.query.invoices.findMany()), NotStarted);
});

test("what cannot be used is refused before the claim", async () => {
  const key = randomUUID();
  await prisma.$transaction((tx) => assert.rejects(client.tx(tx as never, { key }, never), /Prisma adapter .* a transaction/), { timeout: 60_000 });
  await db.transaction((tx) => assert.rejects(client.tx(tx, { key }, never), /Drizzle adapter .* a transaction/));
  await knex.transaction((trx) => assert.rejects(client.tx(trx, { key }, never), /Knex adapter .* a transaction/));
  await assert.rejects(client.tx(drizzle(new pg.Client({ connectionString })), { key }, never), /Drizzle adapter .* a Pool/);
  await assert.rejects(client.tx(drizzleOverHttp(never), { key }, never), /Drizzle adapter .*node-postgres/);
  await assert.rejects(client.tx(knexOf({ client: "mysql" }), { key }, never), /Knex adapter .* mysql/);
  await assert.rejects(client.tx(postgres({ contract, pg: pool }), { key }, never), /Prisma 8, pass tx a Pool/);
  await assert.rejects(client.tx(pool, { key, isolation: "snapshot" as never }, never), /isolation must be/);
  assert.equal(cluster.status(key), undefined);
});

test("Knex's executionPromise tells how the real transaction ended", async () => {
  const ends: Promise<string>[] = [];
  for (const basket of [null, -1]) {
    await client.tx(knex, { key: randomUUID() }, async (trx) => {
      ends.push(trx.executionPromise.then(() => "committed", () => "rolled back"));
      await trx("orders").insert({ basket });
    }).catch(() => undefined);
  }
  assert.deepEqual(await Promise.all(ends), ["committed", "rolled back"]);
});

test("an ORM's own rollback commits nothing", async () => {
  const key = randomUUID();
  await assert.rejects(client.tx(knex, { key }, async (trx) => void (await trx("orders").insert({ key }), await trx.rollback())), NotStarted);
  await assert.rejects(client.tx(db, { key }, async (tx) => (await tx.insert(orders).values({ key }), tx.rollback())), NotStarted);
  assert.deepEqual([cluster.status(key), await count(key)], ["released", 0]);
});

test("Prisma's time limit does not end the transaction under a nested write", async () => {
  const key = randomUUID(), hasty = new PrismaClient({ adapter: new PrismaPg(pool), transactionOptions: { maxWait: 60_000, timeout: 200 } });
  await pool.query(`CREATE FUNCTION slowly() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.5); RETURN NEW; END';
    CREATE TRIGGER slowly BEFORE INSERT ON baskets FOR EACH ROW EXECUTE FUNCTION slowly(); ALTER TABLE orders DROP CONSTRAINT orders_basket_fkey`);
  const told = await client.tx(hasty, { key }, async (tx) => {
    await tx.basket.create({ data: { orders: { create: [{ key, receipt: "" }] } } });
    throw new Failed();
  }).catch((e) => e.name);
  assert.deepEqual([await count(key), told], [0, "Failed"]);
});

test("a Prisma extension that moves queries into its own transaction is refused", async () => {
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- Prisma has no name for this type
  const key = randomUUID(), $allOperations = async ({ args, query }: any) =>
    (await prisma.$transaction([prisma.$executeRaw`SELECT set_config('app.tenant', '7', true)`, query(args)]))[1];
  const place = (db: unknown) => client.tx(db as typeof prisma, { key }, async (tx) => void (await tx.order.create({ data: { key, receipt: "" } })));
  for (const db of [prisma.$extends({ query: { $allOperations } }), prisma.$extends({ query: { $allModels: { $allOperations } } })]) {
    await assert.rejects(place(db), { name: "NotStarted", message: /extension of this PrismaClient/ });
  }
  await place(prisma);
  assert.deepEqual([cluster.status(key), await count(key)], ["committed", 1]);
});

test("clients of Prisma 8 follow each other on a connection, and leave nothing on it", async (t) => {
  const single = new pg.Pool({ connectionString, max: 1 }), listeners: number[] = [];
  t.after(() => single.end());
  single.on("release", (_, connection) => listeners.push(connection.listenerCount("error") + connection.listenerCount("end")));
  for (const column of ["key", "receipt", "key"] as const) {
    const key = randomUUID();
    const place = () => client.tx(single, { key }, async (pg) => {
      const db = postgres({ contract, pg, verifyContractSignature: false }), { id } = await db.orm.public.Order.create({ key, receipt: key });
      const read = await db.prepare({}, () => db.sql.public.orders.select(column).where((f, fns) => fns.eq(f.id, id)).build());
      return await read.query(db.runtime(), {});
    });
    assert.deepEqual([await place(), await place(), await count(key)], [[{ [column]: key }], [{ [column]: key }], 1]);
  }
  assert.deepEqual(listeners, Array(3).fill(listeners[0]));
});

test("an adapter of one's own", async () => {
  const key = randomUUID(), own: Database<pg.PoolClient> = {
    async transact(run) {
      const conn = await pool.connect();
      await conn.query("BEGIN");
      await run({ query: async (text, ...values) => (await conn.query({ text, values, rowMode: "array" })).rows[0]?.[0], lend: (use) => use(conn) });
      await conn.query("COMMIT").finally(() => conn.release());
    },
  };
  await client.tx(own, { key }, async (conn) => void (await conn.query("INSERT INTO orders (key) VALUES ($1)", [key])));
  assert.deepEqual([cluster.status(key), await count(key)], ["committed", 1]);
});

test("Prisma gets no receipt from its own open transaction", async () => {
  // After a query_timeout Prisma's ROLLBACK times out too, and the connection goes back to its pool inside the transaction.
  const key = randomUUID(), single = new pg.Pool({ connectionString, max: 1 });
  let stalled = false, stalls = true;
  single.on("connect", (connection) => {
    const send = connection.query.bind(connection) as (...args: unknown[]) => Promise<unknown>;
    const query = async (config: string | { text: string }, ...more: unknown[]) => {
      const statement = typeof config === "string" ? config : config.text;
      if (stalled && statement.startsWith("ROLLBACK")) throw new Error("Query read timeout");
      const result = await send(config, ...more);
      stalled = stalls && statement.startsWith("UPDATE onced_effects");
      if (!stalled) return result;
      stalls = false;
      throw new Error("Query read timeout");
    };
    Object.assign(connection, { query: (config: string, ...more: unknown[]) => (typeof more.at(-1) === "function" ? send : query)(config, ...more) });
  });
  const own = new PrismaClient({ adapter: new PrismaPg(single), transactionOptions: { maxWait: 60_000 } });
  const receipt = await client.tx(own, { key }, async (tx) => (await tx.order.create({ data: { key, receipt: "receipt" } })).receipt);
  await single.end();
  assert.deepEqual([stalls, receipt, await count(key)], [false, "receipt", 1]);
});

test("a wrapped function may read in a transaction among its arguments, and must not leave writes there", async () => {
  async function check<H>(inTransaction: (use: (tx: H) => Promise<void>) => Promise<unknown>, send: (tx: H, statement: string) => PromiseLike<unknown>) {
    const own = cluster.client(), [read, written, later] = [randomUUID(), randomUUID(), randomUUID()], how = { key: (_: H, key: string) => key, request: () => null };
    const look = own.wrap(async (tx: H, _key: string) => void (await send(tx, "SELECT 1 FROM orders FOR UPDATE")), { ...how, operation: "look" });
    const credit = own.wrap(async (tx: H, key: string) => void (await send(tx, `INSERT INTO orders (key) VALUES ('${key}')`)), { ...how, operation: "credit" });
    await inTransaction(async (tx) => {
      await look(tx, read);
      await assert.rejects(credit(tx, written), { name: "Uncertain", message: /outsideDatabase/ });
      await assert.rejects(credit(tx, later), { name: "Refused", message: /outsideDatabase/ });
    });
    assert.deepEqual([read, written, later].map((key) => cluster.status(key)), ["committed", "uncertain", undefined]);
  }
  await check<TransactionOf<typeof prisma>>((use) => prisma.$transaction(use, { timeout: 60_000 }), (tx, statement) => tx.$executeRawUnsafe(statement));
  await check<TransactionOf<typeof db>>((use) => db.transaction(use), (tx, statement) => tx.execute(statement));
  await check<Knex.Transaction>((use) => knex.transaction(use), (trx, statement) => trx.raw(statement));

  for (const outside of [pool, prisma, db, knex]) await client.wrap((_: unknown) => 1, { key: () => randomUUID(), request: () => null })(outside);
});
