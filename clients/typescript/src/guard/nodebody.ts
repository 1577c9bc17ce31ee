// The body of a request in Express: as a parser left it, or read here and put back.
import { concat, toUtf8 } from "../bytes.js";
import { canonical } from "../canonical.js";
import { Refused } from "../errors.js";
import { override, sleep } from "../platform.js";
import { isNonArrayObject } from "../tags.js";
import { messageOf } from "../warnings.js";
import type { Incoming } from "./message.js";
import { cutBody, tooLarge } from "./problem.js";

const BYTES = Symbol.for("onced.body"), KEPT = Symbol.for("onced.kept"), PUT_BACK = Symbol.for("onced.putBack");

/** What is used of Node's Socket. */
interface NodeSocket {
  /** How many bodies are kept on it: requests can be pipelined. */
  [KEPT]?: number;
  readable?: boolean;
  readonly destroyed?: boolean;
  readonly readableEnded?: boolean;
}

/** What is used of Node's IncomingMessage. */
export interface NodeRequest {
  headers: Record<string, string | undefined>;
  body?: unknown;
  /** What an earlier guard has read. */
  [BYTES]?: Uint8Array;
  /** How many bytes a guard has read and put back. */
  [PUT_BACK]?: number;
  /** Whether a guard keeps the body. */
  [KEPT]?: boolean;
  readonly socket?: NodeSocket;
  readonly complete: boolean;
  readonly destroyed: boolean;
  readonly readableEnded: boolean;
  readonly readableDidRead: boolean;
  readonly readableFlowing: boolean | null;
  readonly readableEncoding: string | null;
  readonly readableLength: number;
  read(): Uint8Array;
  unshift(bytes: Uint8Array): void;
  push(bytes: Uint8Array | null): boolean;
  resume(): unknown;
  destroy(error?: unknown): unknown;
  listenerCount(event: string): number;
  on(event: string, listener: () => void): unknown;
  off(event: string, listener: () => void): unknown;
}

/**
 * Reports whether a body that was put back can no longer reach its parser. Those of Express 5 skip
 * it as soon as the socket has ended, which is before the request is destroyed.
 */
export const bodyLost = (request: NodeRequest): boolean =>
  hasUnreadBody(request) && Boolean(request.destroyed || (!request[KEPT] && (request.socket?.destroyed || request.socket?.readableEnded)));

const hasUnreadBody = (request: NodeRequest): boolean => Boolean(request[BYTES]) && !request.readableEnded;

/**
 * Keeps a body that was put back readable after a hang-up, until it is read or `answer` settles.
 * Node destroys the request when its socket closes, and the parsers of Express 5 take a body for
 * parsed if the socket is not `readable`. The response still tells of the hang-up at once.
 */
export function keepBody(request: NodeRequest, answer: Promise<unknown>): void {
  const { socket, destroy } = request;
  if (!socket || request[KEPT] || !hasUnreadBody(request)) return;
  if (!socket[KEPT] && Object.hasOwn(socket, "readable")) return; // an adapter's imitation of a socket
  let deferredDestroy: (() => void) | undefined;
  request[KEPT] = true;
  override(request, "destroy", (error) => {
    if (!request[KEPT] || !socket.destroyed) return destroy.call(request, error);
    deferredDestroy ??= () => destroy.call(request, error);
    return request;
  });
  socket[KEPT] = (socket[KEPT] ?? 0) + 1;
  Object.defineProperty(socket, "readable", { configurable: true, writable: true, value: true });
  const stopKeepingBody = (): void => {
    if (!request[KEPT]) return;
    request[KEPT] = false;
    if (!--socket[KEPT]!) delete socket.readable;
    if (!request.readableEnded) deferredDestroy?.(); // a stream that has ended destroys itself, without an error
  };
  request.on("end", stopKeepingBody);
  answer.then(stopKeepingBody, stopKeepingBody);
}

export async function bodyOf(request: NodeRequest, limit: number): Promise<Pick<Incoming, "body" | "json">> {
  const { headers, body } = request, length = Number(headers["content-length"]);
  if (!(length > 0 || headers["transfer-encoding"])) {
    if (length === 0 && request.readableEnded === false) request[BYTES] = new Uint8Array(); // parsers make {} of it
    return { body: new Uint8Array() };
  }
  if (request[BYTES]) return { body: request[BYTES] };
  if (ArrayBuffer.isView(body)) return { body: body as Uint8Array };
  if (canPeek(request)) {
    if (length > limit) throw tooLarge(limit);
    const bytes = await peekBody(request, limit);
    if (bytes.length > limit) throw tooLarge(limit);
    return { body: (request[BYTES] = bytes) };
  }
  if (request.complete === false && request.destroyed) throw cutBody();
  if (!isBodyFullyParsed(request)) {
    throw new TypeError("onced: the body was read, and request.body does not have all of it: put idempotent() before the middleware that reads it, such as multer");
  }
  try {
    // Bodies with the same value are the same request, because the handler sees only the value.
    return { body: toUtf8(typeof body === "string" ? body : canonical(body)), json: body };
  } catch (e) {
    throw new Refused("invalid_request", messageOf(e));
  }
}

function isBodyFullyParsed(request: NodeRequest): boolean {
  const { body, headers } = request, type = headers["content-type"] ?? "";
  if (body === undefined || request.complete === false) return false;
  if (!isNonArrayObject(body)) return true;
  if (/^\s*multipart\//i.test(type)) return false; // the files are elsewhere
  if (Object.keys(body).length || "_body" in request) return true;
  // The parsers of Express 4 leave {}, and no _body, if they skip a body. Those of Express 5 leave undefined.
  return /json/i.test(type) && (Boolean(headers["content-encoding"]) || !(Number(headers["content-length"]) >= '{"a":1}'.length));
}

/** Reports whether the stream still has the body from its first byte. */
export const canPeek = (request: NodeRequest): boolean =>
  request.readableEnded === false && !request.readableFlowing && !request.readableEncoding &&
  (!request.readableDidRead || request.readableLength >= (request[PUT_BACK] ?? Infinity));

/** Reads the body until it is whole or over the limit, and puts it back before the stream ends. */
export async function peekBody(request: NodeRequest, limit: number): Promise<Uint8Array> {
  // A chunked body may be empty, and then listening would end it. After a peek, Node must first see that its listener is gone.
  if (request.headers["transfer-encoding"] || request[PUT_BACK]) await sleep(0);
  if (request.destroyed) throw cutBody();
  if (request.complete && !request.readableLength && !request.headers["content-length"]) return new Uint8Array();

  return new Promise((resolve, reject) => {
    const parts: Uint8Array[] = [];
    let size = 0;
    const readAvailableChunks = (): void => {
      while (request.readableLength && !request.destroyed) {
        const part = request.read();
        parts.push(part);
        size += part.length;
      }
      if (!request.complete && !request.destroyed && size <= limit) return;

      request.off("readable", readAvailableChunks);
      request.off("close", readAvailableChunks);
      if (request.destroyed) return reject(cutBody());
      const bytes = concat(parts);
      request.unshift(bytes);
      request[PUT_BACK] = size;
      resolve(bytes);
    };

    request.on("readable", readAvailableChunks);
    request.on("close", readAvailableChunks);
  });
}
