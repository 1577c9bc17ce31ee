// What lets an operator find the request of an unsettled key. None of it decides anything, or fails a call.
import type { Refused } from "./errors.js";
import { now } from "./platform.js";

const MAX_SENT_KEY_LENGTH = 255; // characters
const OMIT_SENT_KEY_FOR = 60_000; // ms
const MAX_CAUSE_DEPTH = 4; // errors that are looked at, each the cause of the one before

export const isValidCorrelationId = (id: unknown): id is string => typeof id === "string" && /^[ -~]{1,128}$/.test(id);

/** Sends keys as their callers sent them, unless a node of 0.3.0 or older has just refused one. */
export class CallersOriginalKeyField {
  private omitUntil = -Infinity;

  /** Returns the field `sentKey` of a reserve. */
  sanitizeOrOmit(sent: unknown, stored: string): string | undefined {
    if (typeof sent !== "string" || !sent || sent === stored || now() < this.omitUntil) return undefined;
    return [...sent.slice(0, 2 * MAX_SENT_KEY_LENGTH)].slice(0, MAX_SENT_KEY_LENGTH).join("").replace(/[\p{Surrogate}\p{Cc}]/gu, "\ufffd");
  }

  /** Takes the field out of a reserve if it was refused for it, and reports whether it was. */
  dropIfUnsupported({ code, detail }: Refused, reserve: Record<string, unknown>): boolean {
    if (reserve.sentKey === undefined || code !== "invalid_request" || !detail.includes("sentKey is not a member")) return false;
    reserve.sentKey = undefined;
    this.omitUntil = now() + OMIT_SENT_KEY_FOR;
    return true;
  }
}

const doubtReasons = new WeakMap<object, string>();

/** Gives an error that this package has made the reason to record if it leaves a key uncertain. */
export function withDoubtReason<E extends object>(error: E, reason: string): E {
  doubtReasons.set(error, reason);
  return error;
}

/** Returns the reason of a doubt. It never has an error's text, which may hold secrets or a customer's data. */
export const reasonOf = (error: unknown): string => doubtReasons.get(error as object) ?? `the work ended with ${describeCauseChainTypes(error)}`;

/** Names the types of an error and of its causes, and says if it is a timeout. */
export function describeCauseChainTypes(error: unknown): string {
  const chain = [error];
  while (chain.length < MAX_CAUSE_DEPTH) {
    const { cause } = Object(chain[chain.length - 1]);
    if (cause === undefined) break;
    chain.push(cause);
  }
  const types = [...new Set(chain.map(errorTypeName))].join(", caused by ");
  return chain.some(isTimeout) ? `a timeout (${types})` : types;
}

function errorTypeName(error: unknown): string {
  if (typeof error !== "object" || error === null) return typeof error;
  const { constructor, name } = error as Error;
  // A DOMException tells its kind only by its name, as do the errors of some libraries.
  const type = ["Error", "DOMException"].includes(constructor?.name) && /^[A-Z][A-Za-z]*Error$/.test(name) ? name : constructor?.name;
  return typeof type === "string" && /^[\w$]+$/.test(type) ? type.slice(0, 40) : "an error";
}

function isTimeout(error: unknown): boolean {
  const { name, code } = Object(error);
  return name === "TimeoutError" || (typeof code === "string" && /^(ETIMEDOUT|ECONNABORTED|UND_ERR_\w+_TIMEOUT)$/.test(code));
}
