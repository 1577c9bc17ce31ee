// What a request's record may show an operator. It never shows the caller's identity, or lets anybody guess a credential.
import { isCorrelationId } from "../naming.js";
import { hex } from "../platform.js";
import { CORRELATION, Fields, lines } from "./message.js";

const ID_HEADERS = [CORRELATION, "X-Request-Id"];
const CREDENTIAL = /auth|token|key|secret|password|credential|jwt|assertion|oidc|cert|sess|sid|cookie/i;
const LONG = 8; // characters from which one text is not in another by chance

/** Reports whether a caller function seems to have taken an identity from this value of a header. */
function supplies(value: string, identity: string): boolean {
  if (!identity) return false;
  if (value === identity || (identity.length >= LONG && value.includes(identity))) return true;
  return value.split(/[\s;,=]+/).some((part) => part === identity || (part.length >= LONG && identity.includes(part)));
}

/** Returns the id that proxies and services log for a request, or a new one, which is no secret. */
export function correlationOf(headers: Fields, keyHeader: string, identity = ""): string {
  for (const name of ID_HEADERS) {
    const sent = lines(headers, name).join("\n");
    if (name !== keyHeader && isCorrelationId(sent) && !supplies(sent, identity)) return sent;
  }
  return hex(new Uint8Array(16).map(() => Math.random() * 256));
}

/** Reports whether an identity seems to be a credential. With the sent key, guesses of it could be tried against the stored key. */
export const isCredential = (identity: string, headers: Fields, keyHeader: string): boolean =>
  identity !== "" && headers.some(([name, value]) => name !== keyHeader && CREDENTIAL.test(name) && supplies(value, identity));
