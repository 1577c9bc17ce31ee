import { Client } from "onced";
import { outcomeOf } from "./outcome.js";

let warned = false;

export interface Row {
  id: string;
  amount: number;
}

/**
 * Books each row of a file once. It can be started again after a crash: rows that are booked
 * are skipped. It returns the rows that a person must look at, and does not repeat them.
 *
 * `name` is part of the keys, so that no other import passes for this one. Never add or change the
 * name of one that has run: its keys would change, and its work could run again.
 */
export async function importRows(client: Client, file: string, rows: Row[], book: (row: Row) => Promise<void>, { name = "" } = {}): Promise<Row[]> {
  if (!/^[\w.-]*$/.test(name)) throw new TypeError("a name may have only letters, digits and . _ -");
  if (!name && !warned) console.warn("this import has no name: it skips what another without a name has done. Give each new one a name, but none that has run");
  warned ||= !name;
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
