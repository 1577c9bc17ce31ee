import { Duration, ms } from "../duration.js";
import type { Probe } from "../index.js";
import { HEADER_NAME, headerName } from "./message.js";

/** Which requests are guarded, and how. */
export interface Rules<R> {
  /**
   * Returns who sent a request, as a value that never changes, such as a user's number.
   * Different callers can then use the same key, and do not see each other's responses. Use
   * "none" if there is only one caller, or if all may see each other's responses.
   *
   * A replay does not reach the handler, so the caller must be authenticated here or before.
   */
  caller: "none" | ((request: R) => string | number | null | undefined | Promise<string | number | null | undefined>);
  /**
   * The guarded methods. Default: POST, PUT, PATCH and DELETE, for which "*" and "ALL" stand too. Write one that HTTP
   * lacks as "literal:CHARGE". Without POST, a POST whose `_method` names one of them is refused.
   */
  methods?: string[] | undefined;
  /**
   * Whether a request without a key is refused. If false, it passes unguarded. Default: true.
   */
  keyRequired?: boolean | undefined;
  /** The request header that has the key. Default: Idempotency-Key. */
  keyHeader?: string | undefined;
  /**
   * What a duplicate gets if the body of the first response was not stored, as when it was larger
   * than the namespace's `maxResponseBytes`: 409 `idempotency_duplicate` with the verdict ("refuse",
   * the default), or the status and headers with an empty body ("replay").
   */
  onOmitted?: "replay" | "refuse" | undefined;
  /**
   * Statuses that free the key. **The work runs twice if one of them can follow an effect.** By default
   * 401, 403, 407, 425 and 429 leave the key uncertain, unless a sign such as `WWW-Authenticate` or
   * `Retry-After` shows that the service itself has refused the request.
   */
  releaseStatuses?: readonly number[] | undefined;
  /** Statuses that leave the key uncertain even with such a sign, or that would fail it. */
  uncertainStatuses?: readonly number[] | undefined;
  /**
   * Whether an unsettled record shows operators the key as it was sent, where the stored key is a
   * digest. Default: true, unless `caller` returns the value of a header that looks like a credential.
   */
  keepSentKey?: boolean | undefined;
  /** How long a response is replayed. */
  ttl?: Duration | undefined;
  /** How long a duplicate waits for the first response. Default: it gets 409 at once. */
  wait?: Duration | undefined;
  /**
   * Finds out what happened to a request whose handler threw an error or died, when the request
   * is repeated. It gets the key that was sent, and `caller`: as members of the record, or in
   * the URL. Its `response` is JSON, or a response as in docs/gateway/start.md.
   */
  probe?: Probe | undefined;
  /** How long a key stays claimed if the program dies. Default: 40 s. */
  lease?: Duration | undefined;
  /**
   * For how long a retry may run the handler again if its outcome is uncertain. Every effect of
   * the handler must go to a receiver that runs the effect id once. Set it only on such routes.
   */
  redriveFor?: Duration | undefined;
  /** The request header in which the handler finds the effect id. Default: Idempotency-Key. */
  effectHeader?: string | undefined;
  /** The largest body that is guarded. Default: 1 MiB. */
  maxBody?: number | undefined;
}

export const MUTATING_METHODS = ["POST", "PUT", "PATCH", "DELETE"];

/** Those of IANA's registry, and PURGE. */
const KNOWN_METHODS = `ACL BASELINE-CONTROL BIND CHECKIN CHECKOUT CONNECT COPY DELETE GET HEAD LABEL LINK LOCK MERGE MKACTIVITY MKCALENDAR
  MKCOL MKREDIRECTREF MKWORKSPACE MOVE OPTIONS ORDERPATCH PATCH POST PRI PROPFIND PROPPATCH PURGE PUT QUERY REBIND REPORT
  SEARCH TRACE UNBIND UNCHECKOUT UNLINK UNLOCK UPDATE UPDATEREDIRECTREF VERSION-CONTROL`.split(/\s+/);

/** Before a method that is meant as it is written. */
const LITERAL = "literal:";

/** Returns the guarded methods in upper case. Throws if one is misspelt, because its requests would pass unguarded. */
export function guardedMethods<R>({ methods }: Rules<R>): string[] {
  const named = String(methods ?? MUTATING_METHODS).toUpperCase().split(/[\s,|]+/).filter(Boolean);
  if (!named.length && !(Array.isArray(methods) && !methods.length)) {
    throw new TypeError("methods: the names are empty, so nothing would be guarded: leave the option out, or write POST, PUT, PATCH or DELETE");
  }
  return named.flatMap((method) => {
    if (method === "*" || method === "ALL") return MUTATING_METHODS;
    if (method.startsWith(LITERAL.toUpperCase())) return [method.slice(LITERAL.length)];
    if (KNOWN_METHODS.includes(method)) return [method];
    const meant = MUTATING_METHODS.find((known) => method.length >= known.length - 1 && [...method].every((letter) => known.includes(letter)));
    throw new TypeError(`methods: "${method}" is no method of HTTP: write ${meant ?? "POST, PUT, PATCH or DELETE"}. If your service has such a method, write "${LITERAL}${method}"`);
  });
}

const OPTION_NAMES: (keyof Rules<unknown>)[] = [
  "methods", "keyRequired", "keyHeader", "onOmitted", "releaseStatuses", "uncertainStatuses", "keepSentKey", "redriveFor", "effectHeader", "maxBody",
];

/** Throws if an option is spelt as in another language, or in the singular. Other members may be the program's own. */
function refuseMisspeltOptions(rules: object): void {
  const lettersOf = (name: string): string => name.toLowerCase().replace(/[-_]/g, "").replace(/status$/, "statuses");
  for (const name of Object.keys(rules)) {
    const meant = OPTION_NAMES.find((option) => lettersOf(option) === lettersOf(name));
    if (meant && !(meant in rules)) throw new TypeError(`${name}: there is no such option, so it would be ignored: write ${meant}`);
  }
}

const DEFAULT_KEY_HEADER = "Idempotency-Key";

export const keyHeaderName = <R>(rules: Rules<R>): string => headerName(rules.keyHeader ?? DEFAULT_KEY_HEADER);

export const effectIdHeaderName = <R>(rules: Rules<R>): string => headerName(rules.effectHeader ?? DEFAULT_KEY_HEADER);

/** Reports whether the effect id goes into a header in which callers send a key. */
const effectIdReplacesKeyHeader = <R>(rules: Rules<R>): boolean => [DEFAULT_KEY_HEADER, keyHeaderName(rules)].includes(effectIdHeaderName(rules));

/** Throws if the rules cannot work. */
export function validateGuardOptions<R>(rules: Rules<R>): void {
  if (rules?.caller !== "none" && typeof rules?.caller !== "function") {
    throw new TypeError('caller: name a function that tells who sent a request, or "none" if there is one caller alone');
  }
  if (rules.caller !== "none" && typeof rules.probe?.ask === "string" && !/\{(caller|effectId)\}/.test(rules.probe.ask)) {
    throw new TypeError("probe: its URL needs {caller}, as two callers may use the same key: one would be told what the other did");
  }
  refuseMisspeltOptions(rules);
  const { keyHeader, onOmitted } = rules;
  if (keyHeader !== undefined && !(typeof keyHeader === "string" && HEADER_NAME.test(keyHeader))) throw new TypeError(`keyHeader: ${JSON.stringify(keyHeader)} is not a header name`);
  if (![undefined, "replay", "refuse"].includes(onOmitted)) throw new TypeError(`onOmitted: use "replay" or "refuse", not ${JSON.stringify(onOmitted)}`);
  const { keepSentKey, releaseStatuses = [], uncertainStatuses = [] } = rules;
  if (keepSentKey !== undefined && typeof keepSentKey !== "boolean") throw new TypeError(`keepSentKey: use true or false, not ${JSON.stringify(keepSentKey)}`);
  for (const [name, statuses] of Object.entries({ releaseStatuses, uncertainStatuses })) {
    if (!Array.isArray(statuses) || !statuses.every((status) => Number.isInteger(status) && status >= 400 && status < 600)) {
      throw new TypeError(`${name}: use a list of numbers from 400 to 599, such as [429], not ${JSON.stringify(statuses)}`);
    }
  }
  const both = releaseStatuses.find((status) => uncertainStatuses.includes(status));
  if (both) throw new TypeError(`releaseStatuses: ${both} is in uncertainStatuses too: keep it there if it can follow an effect`);
  if (rules.redriveFor === undefined) {
    if (rules.effectHeader !== undefined) throw new TypeError("effectHeader: there is an effect id only with redriveFor");
    return;
  }
  if (!(ms(rules.redriveFor) >= ms("1s") && ms(rules.redriveFor) <= ms("720h"))) throw new TypeError('redriveFor: use "1s" to "720h"');
  if (!HEADER_NAME.test(effectIdHeaderName(rules))) throw new TypeError(`effectHeader: ${JSON.stringify(rules.effectHeader)} is not a header name`);
  if (rules.probe && effectIdReplacesKeyHeader(rules)) {
    throw new TypeError("probe: it asks about the caller's key, which redriveFor replaces: name another header in effectHeader");
  }
}
