import { Client } from "onced";
import { outcomeOf } from "./outcome.js";

export interface Row {
  id: string;
  amount: number;
}

/**
 * Books each row of a file once. It can be started again after a crash: rows that are booked
 * are skipped. It returns the rows that a person must look at, and does not repeat them.
 */
export async function importRows(client: Client, file: string, rows: Row[], book: (row: Row) => Promise<void>): Promise<Row[]> {
  const once = client.wrap(book, { key: (row) => `${file}:${row.id}`, operation: "book" });
  const doubtful: Row[] = [];
  for (const row of rows) {
    try {
      await once(row);
    } catch (e) {
      const outcome = outcomeOf(e);
      if (outcome === "again") throw e;
      if (outcome === "person") doubtful.push(row);
    }
  }
  return doubtful;
}
