// The API token in a file.
import { node, now } from "./platform.js";

const REREAD = 5000; // ms

/** Returns a function that reads the token every few seconds, and with `anew` at once. Concurrent calls share one read. */
export function tokenIn(file: string): (anew: boolean) => string | undefined | Promise<string | undefined> {
  let text: string | undefined, readAt = -Infinity, reading: Promise<string | undefined> | undefined;
  async function read(): Promise<string | undefined> {
    const { readFile } = await node("fs/promises");
    // If the file cannot be read, for example because it is being replaced, use the previous token.
    const bytes: Uint8Array | undefined = await readFile(file).catch((e: unknown) => {
      if (text === undefined) throw e;
    });
    const encoding = bytes?.[0] === 0xff ? "utf-16le" : bytes?.[0] === 0xfe ? "utf-16be" : "utf-8"; // by the byte order mark
    text = (bytes && new TextDecoder(encoding).decode(bytes).trim()) || text;
    readAt = now();
    return text;
  }
  return (anew) => (anew || now() - readAt > REREAD ? (reading ??= read().finally(() => (reading = undefined))) : text);
}
