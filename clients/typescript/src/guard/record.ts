// Responses as they are recorded. The forms are those of the gateway.
import { toBase64, sortPairsByName, fromLatin1, fromUtf8, toSpacedBase64, toLatin1, fromSpacedBase64, toUtf8, utf8Length } from "../bytes.js";
import { rawJsonMember } from "../jsontext.js";
import { Members, isNonArrayObject } from "../tags.js";
import type { KeyRecord } from "../types.js";
import { Fields, HEADER_NAME, Outgoing, decodeHeaderAsUtf8, hasBody, header, headerName, hopByHopNames, without } from "./message.js";

/** Headers of a response that are meant for the guard, and do not reach the caller. */
export const FOR_THE_GUARD = ["Onced-Ttl", "Onced-Guard"];
export const OMITTED_HEADER = "Onced-Response-Omitted";
export const UNRECORDED_HEADERS = [ // headers that belong to one connection, one caller or one moment
  ...hopByHopNames([]), "Proxy-Authenticate", "Proxy-Authorization", "Proxy-Authentication-Info",
  "Set-Cookie", "Set-Cookie2", "Authorization", "Www-Authenticate", "Date", "Server",
  "Content-Length", "X-Correlation-Id", "Idempotent-Replayed", "Onced-Outcome", OMITTED_HEADER, ...FOR_THE_GUARD,
];
/** What the cluster redacts in a text (idem/secret_detection.go), except for JWTs. */
const SECRET = /-----BEGIN [A-Z\d ]*PRIVATE KEY( BLOCK)?-----|(?<![A-Za-z\d])((AKIA[A-Z\d]{16}|S[A-Z2-7]{55})(?![A-Za-z\d])|gh[a-z]_[A-Za-z\d]{16}|sk_(live|test)_[A-Za-z\d])/;
/** The first part of what may be a JWT. Starting only at a part's edge keeps the search linear. */
const BEFORE_TWO_DOTS = /(?<![\w-])[\w-]+(?=\.[\w-]+\.)/g;

function survivesRedaction(text: string | undefined): boolean {
  return text !== undefined && !SECRET.test(text) && !text.match(BEFORE_TWO_DOTS)?.some((part) => /(^|[_-])eyJ/.test(part));
}

/** Returns a response in at most limit bytes of JSON, if need be without its body and headers. */
export function encodeResponseForRecord(response: Outgoing, limit: number): Members {
  for (const form of storableResponseFormsBestFirst(response, limit)) {
    const text = JSON.stringify(form);
    if (3 * text.length <= limit || utf8Length(text) <= limit) return form;
  }
  return { status: response.status, headers: [] };
}

/** Reports whether a recorded response lacks its body. */
export const recordedResponseLacksBody = (recorded: Members): boolean => !("body" in recorded || "bodyBase64" in recorded);

/** Yields the forms of a response, the preferred one first. */
function* storableResponseFormsBestFirst({ status, headers, body, trailers }: Outgoing, limit: number): Generator<Members> {
  const kept = sortPairsByName(without(headers, [...UNRECORDED_HEADERS, ...hopByHopNames(headers)]));
  if (trailers?.length) kept.push(["Trailer", trailers.join(", ")]);
  const head = { status, headersBase64: kept.map(([name, value]) => toSpacedBase64(toLatin1(`${name}: ${value}`))) };
  if (body.length * 4 / 3 <= limit) yield { status, headersBase64: head.headersBase64, bodyBase64: toSpacedBase64(body) };
  const texts = kept.map(([name, value]) => [name, decodeHeaderAsUtf8(value)]);
  const shortHead = texts.flat().every(survivesRedaction) ? { status, headers: texts } : head;
  if (body.length <= limit) {
    const text = fromUtf8(body);
    if (survivesRedaction(text)) yield { ...shortHead, body: text };
    const dense = toBase64(body);
    yield { ...shortHead, bodyBase64: survivesRedaction(dense) ? dense : toSpacedBase64(body) };
  }
  yield head;
  yield shortHead;
}

/** Returns the replay of a settled record, if it has a response. `text` returns its response as JSON. */
export function buildReplayResponse(settled: KeyRecord, text: () => string): Outgoing | undefined {
  // A Failed that a handler threw is a response even without a response.
  if ((settled.response ?? null) === null && (settled.status !== "failed" || settled.resolution)) return undefined;
  const { status, headers, body } = decodeRecordedResponse(settled.response) ?? parseOperatorOrProbeResponse(settled, text());
  const valid = headers.filter(([name, value]) => HEADER_NAME.test(name) && /^[\t -~\x80-\xff]*$/.test(value));
  const kept = without(valid.map(([name, value]) => [headerName(name), value]), [...UNRECORDED_HEADERS, ...hopByHopNames(valid)]);
  kept.push(["Idempotent-Replayed", "true"]);
  const trailers = header(valid, "Trailer").split(", ").filter((name) => header(kept, name));
  if (body) return trailers.length ? { status, headers: kept, body, trailers } : { status, headers: kept, body };
  return { status, headers: [...without(kept, ["Content-Encoding"]), [OMITTED_HEADER, "true"]], body: new Uint8Array() };
}

/** Says what the replay of a record lacks of the first response. Returns undefined if it lacks nothing. */
export function describeLoss({ response, responseOmitted, redacted }: KeyRecord, replay: Outgoing): string | undefined {
  if (responseOmitted) return "its response was not stored";
  if (redacted?.length) return "secrets were removed from its stored response";
  if (!header(replay.headers, OMITTED_HEADER)) return undefined;
  if (hasBody(replay.status)) return "the body of its response was not stored";
  return (response as { headers?: Fields }).headers?.length === 0 ? "the headers of its response were not stored" : undefined;
}

type StoredResponse = Omit<Outgoing, "body"> & { body?: Uint8Array };

/** Distinguishes a response from a body that happens to have a member `status`. */
function looksLikeHttpResponse(value: unknown, members: string[]): value is Members & { status: number } {
  return isNonArrayObject(value) && typeof value.status === "number" && /^[2-5]\d\d$/.test(String(value.status))
    && Object.keys(value).every((name) => name === "status" || members.includes(name));
}

/** Reads headers that were written as text: a list of pairs, or an object. */
function parseRecordedPlainHeaders(given: unknown): Fields | undefined {
  const pairs: unknown = isNonArrayObject(given) ? Object.entries(given) : given ?? [];
  if (!Array.isArray(pairs) || !pairs.every((pair) => Array.isArray(pair) && pair.length === 2 && pair.every((part) => typeof part === "string"))) return undefined;
  return pairs.map(([name, value]) => [headerName(name), fromLatin1(toUtf8(value))]);
}

/** Reads what a guard has recorded. */
function decodeRecordedResponse(response: unknown): StoredResponse | undefined {
  if (!looksLikeHttpResponse(response, ["headers", "headersBase64", "body", "bodyBase64"]) || isNonArrayObject(response.headers)) return undefined;
  const { status, body, bodyBase64, headersBase64 } = response, headers = parseRecordedPlainHeaders(response.headers);
  if (!headers || typeof (body ?? bodyBase64 ?? "") !== "string") return undefined;
  try {
    for (const line of (headersBase64 ?? []) as string[]) {
      const [name, value = ""] = fromLatin1(fromSpacedBase64(line)).split(/: ([^]*)/);
      headers.push([name, value]);
    }
    return { status, headers, body: typeof body === "string" ? toUtf8(body) : typeof bodyBase64 === "string" ? fromSpacedBase64(bodyBase64) : undefined };
  } catch {
    return undefined;
  }
}

/** Reads what a person or a probe has given: a whole response, or only a body. */
function parseOperatorOrProbeResponse({ status: verdict, errorCode = "", response }: KeyRecord, text: string): StoredResponse {
  let status = verdict === "failed" ? Number(/^http_([45]\d\d)$/.exec(errorCode)?.[1] ?? 422) : 200, headers: Fields = [];
  if (looksLikeHttpResponse(response, ["headers", "body"])) {
    const given = parseRecordedPlainHeaders(response.headers);
    if (given) [status, headers, text] = [response.status, given, rawJsonMember(text, "body")];
  }
  if (!text && status < 300 && hasBody(status)) return { status, headers }; // an empty body is written as ""
  if (text.startsWith('"')) return { status, headers, body: toUtf8(JSON.parse(text)) };
  if (text && !header(headers, "Content-Type")) headers.push(["Content-Type", "application/json"]);
  return { status, headers, body: toUtf8(text) };
}
