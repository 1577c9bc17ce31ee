import { Client } from "onced";
import { outcomeOf } from "./outcome.js";

export interface Row {
  id: string;
  amount: number;
}

/**
 * Books each row of a file once. It can be started again after a crash: rows that are booked
 * are skipped. It returns the rows that a person must look at, and does not repeat them.
 *
 * `name` is part of the keys, so that no other import passes for this one. Never change the name of one
 * that has run: its keys would change, and its work could run again. If it has run without a name, pass "".
 */
export async function importRows(client: Client, file: string, rows: Row[], book: (row: Row) => Promise<void>, options: { name: string }): Promise<Row[]> {
  const name = options?.name;
  if (typeof name !== "string") throw new TypeError('this import needs a name. If it has already run without one, pass { name: "" }, which keeps its keys');
  if (!/^[\w.-]*$/.test(name)) throw new TypeError("a name may have only letters, digits and . _ -");
  const once = client.wrap(book, { key: (row) => `${name && `import:${name}:`}${file}:${row.id}`, operation: "book" });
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
