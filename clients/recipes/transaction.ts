import { Client, keyOf } from "onced";
import type { Pool } from "pg";

/**
 * Writes an order to PostgreSQL once. If the program dies at any point, a retry gets the
 * receipt or places the order.
 */
export async function placeOrder(client: Client, pool: Pool, id: string, amount: number): Promise<string> {
  return client.tx(pool, { key: await keyOf(`order:${id}`), operation: "place", request: { id, amount } }, async (db) => {
    const { rows } = await db.query<{ receipt: string }>("INSERT INTO orders (id, amount) VALUES ($1, $2) RETURNING receipt", [id, amount]);
    return rows[0].receipt;
  });
}
