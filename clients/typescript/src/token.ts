// The API token, as a text or in a file.
import { node, now } from "./platform.js";
import { BadFile } from "./transport.js";
import type { Warn } from "./warnings.js";

const REREAD = 5000; // ms

/** Returns the token without the white space around it. */
export function tokenOf(text: string): string {
  const token = text.trim();
  if (/[^ -~]/.test(token)) throw new TypeError("the token has a character that tokens do not have: an API token is one line of printable ASCII");
  return token;
}

/** Returns a function that reads the token every few seconds, and with `anew` at once. Concurrent calls share one read. */
export function tokenIn(file: string, warn: Warn): (anew: boolean) => string | undefined | Promise<string | undefined> {
  let text: string | undefined, readAt = -Infinity, reading: Promise<string | undefined> | undefined;
  async function read(): Promise<string | undefined> {
    const { readFile } = await node("fs/promises");
    try {
      const bytes: Uint8Array = await readFile(file);
      const encoding = bytes[0] === 0xff ? "utf-16le" : bytes[0] === 0xfe ? "utf-16be" : "utf-8"; // by the byte order mark
      const token = tokenOf(new TextDecoder(encoding).decode(bytes));
      if (token.includes(" ") && text && text !== token) throw new TypeError("it has a space, which tokens do not have");
      if (token) text = token;
      else warn(`the token's file ${file} is empty, so ${text ? "the previous API token stays in use" : "calls have no API token"}`);
    } catch (e) {
      // If the file cannot be read, for example because it is being replaced, use the previous token.
      const fault = new BadFile(`the token's file ${file}`, e);
      if (text === undefined) throw fault;
      warn(`the previous API token stays in use: ${fault.message}`);
    }
    readAt = now();
    return text;
  }
  return (anew) => (anew || now() - readAt > REREAD ? (reading ??= read().finally(() => (reading = undefined))) : text);
}
