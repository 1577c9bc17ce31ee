// An HTTP response as a gateway or a middleware records it. onced key get reads the same.

const members = ['status', 'headers', 'headersBase64', 'body', 'bodyBase64'];
const largest = 1 << 20; // bytes of a compressed body that is shown as text

// A guard splits base64 with spaces, so that redaction leaves it alone. atob skips them.
const bytes = (coded) => Uint8Array.from(atob(coded), (c) => c.charCodeAt(0));

function utf8(data) {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(data);
  } catch {
    return null;
  }
}

async function unzipped(data) {
  const reader = new Blob([data]).stream().pipeThrough(new DecompressionStream('gzip')).getReader();
  const parts = [];
  for (let size = 0; size <= largest;) {
    const { done, value } = await reader.read();
    if (done) return new Blob(parts).arrayBuffer();
    parts.push(value);
    size += value.length;
  }
  return data;
}

async function bodyText({ body, bodyBase64 }, headers) {
  if (body != null) return body;
  if (bodyBase64 == null) return '(the body was not recorded)';
  const data = bytes(bodyBase64);
  const zipped = headers.some((line) => line.toLowerCase() === 'content-encoding: gzip');
  const text = utf8(zipped ? await unzipped(data).catch(() => data) : data);
  return text === null || text.includes('\0') ? `(${data.length} bytes that are not text)` : text;
}

// recorded returns the status and the text of a guard's response, or null for any other.
export async function recorded(r) {
  if (!Number.isInteger(r?.status) || r.status < 200 || r.status > 599 || Object.keys(r).some((name) => !members.includes(name))) return null;
  if (!(r.headers ?? r.headersBase64 ?? r.bodyBase64) || typeof (r.body ?? r.bodyBase64 ?? '') !== 'string') return null;
  if (!Array.isArray(r.headers ?? []) || r.headers?.some((pair) => !Array.isArray(pair) || pair.length !== 2)) return null;
  try {
    const headers = [
      ...(r.headers ?? []).map((pair) => pair.join(': ')),
      ...(r.headersBase64 ?? []).map((coded) => utf8(bytes(coded)) ?? atob(coded)),
    ];
    return { status: r.status, text: [`HTTP ${r.status}`, ...headers, '', await bodyText(r, headers)].join('\n') };
  } catch {
    return null; // it only looks like one
  }
}

function isDecodable({ headers, headersBase64, body, bodyBase64 }) {
  try {
    [...(headersBase64 ?? []), bodyBase64 ?? ''].forEach((coded) => atob(coded));
    return (headers ?? []).every((pair) => Array.isArray(pair) && pair.length === 2) && typeof (body ?? '') === 'string';
  } catch {
    return false;
  }
}

// describeGuardReplay says what a guard sends for a settled record, or null if it has nothing to send. It
// follows responseFromRecord and refuseIncompleteReplay in the gateway, which also accepts what an operator has typed.
export function describeGuardReplay({ response: r, status, errorCode, redacted }) {
  if (r == null || redacted?.length) return null;
  const allowsBody = r.status !== 204 && r.status !== 304;
  const empty = `HTTP ${r.status}, with an empty body`;
  const refused = `HTTP 409 idempotency_duplicate, because no body is stored. A route with on-omitted = "replay" or record = "status" responds ${empty}`;
  const only = (names) => Number.isInteger(r.status) && r.status >= 200 && r.status <= 599 && Object.keys(r).every((name) => names.includes(name));
  if (only(members) && isDecodable(r)) {
    if ((r.body ?? r.bodyBase64) != null) return `HTTP ${r.status}, with the stored body`;
    return allowsBody || r.headers?.length === 0 ? refused : empty;
  }
  if (only(['status', 'headers', 'body']) && !Array.isArray(r.headers)) {
    if (r.body !== undefined) return `HTTP ${r.status}, with the stored body`;
    return allowsBody && r.status < 300 ? refused : empty;
  }
  return `HTTP ${status === 'failed' ? /^(?:http_)?([45]\d\d)$/.exec(errorCode)?.[1] ?? 422 : 200}, with the response as its body`;
}
