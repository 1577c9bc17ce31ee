import { concat, toUtf8 } from "../bytes.js";
import { nodeBuffer, override } from "../platform.js";
import { ENCODED_BODY_HEADERS, wasDecompressed } from "./encoding.js";
import { Fields, Outgoing, declaredLength, headerName, headerValues, without } from "./message.js";
import { FOR_THE_GUARD } from "./record.js";

type Method = (...args: unknown[]) => unknown;

const HELD = Symbol();
const HEADER_SETTERS = ["setHeader", "appendHeader", "removeHeader"] as const;

/** What is used of Node's ServerResponse. */
export interface NodeResponse extends Record<"write" | "end" | "writeHead" | "flushHeaders" | "addTrailers" | (typeof HEADER_SETTERS)[number], Method> {
  /** The innermost guard that holds it. */
  [HELD]?: Held;
  statusCode: number;
  statusMessage: string;
  readonly useChunkedEncodingByDefault?: boolean;
  /** The lines that addTrailers has made. */
  readonly _trailer?: string;
  readonly destroyed: boolean;
  readonly headersSent?: boolean;
  readonly socket: { destroy: Method } | null;
  getHeaders(): Record<string, unknown>;
  once(event: string, listener: () => void): unknown;
  destroy(): unknown;
}

export function fieldsOf(response: NodeResponse): Fields {
  const fields: Fields = [];
  for (const [name, value] of Object.entries(response.getHeaders())) {
    for (const line of Array.isArray(value) ? value : [value]) fields.push([headerName(name), String(line)]);
  }
  return fields;
}

/** Node has no getter for trailers. Replacing addTrailers would cost time in every response. */
function trailersOf({ _trailer: text }: NodeResponse): Fields | undefined {
  return text ? Array.from(text.matchAll(/^([^:]+): (.*)\r$/gm), ([, name, value]) => [headerName(name), value]) : undefined;
}

export function setFields(response: NodeResponse, fields: Fields): void {
  for (const [name] of fields) {
    const values = headerValues(fields, name);
    response.setHeader(name, values.length === 1 ? values[0] : values);
  }
}

/**
 * Holds a response back until it is recorded. To the framework it looks as if it were being sent,
 * and once it is complete nothing changes it.
 */
export class Held {
  /** The complete response. */
  readonly answer: Promise<Outgoing>;
  private resolve!: (answer: Outgoing) => void;
  private reject!: (error: unknown) => void;
  private head?: { status: number; message: string; headers: Fields };
  private readonly chunks: Uint8Array[] = [];
  private size = 0;
  private body?: Uint8Array; // set when the response is complete
  private decompressed = false; // the handler has copied the headers of a compressed body, and writes it decompressed
  private ended = false;
  private released = false;
  private readonly originalWrite: Method;
  private readonly originalEnd: Method;
  private readonly restoreSteps: (() => void)[] = [];
  private afterRelease?: () => void;

  constructor(private readonly response: NodeResponse) {
    this.answer = new Promise((resolve, reject) => ([this.resolve, this.reject] = [resolve, reject]));
    const { write, end, writeHead } = response;
    [this.originalWrite, this.originalEnd] = [write.bind(response), end.bind(response)];
    this.restoreSteps.push(() => (response.writeHead = writeHead)); // hooks of inner middleware have run

    this.overrideResponseMethod("writeHead", (status, ...more) => this.bufferStatusAndHeaders(Number(status), more));
    this.overrideResponseMethod("flushHeaders", () => this.bufferChunk([]));
    this.overrideResponseMethod("write", (...args) => {
      this.bufferChunk(args);
      for (const done of args) if (typeof done === "function") queueMicrotask(() => done());
      return true;
    });
    this.overrideResponseMethod("end", (...args) => {
      if (this.head && !this.body && response.statusCode >= 500 && response.statusCode !== this.head.status) this.fail(new Error("the handler failed in the middle of its response"));
      this.bufferChunk(args);
      for (const done of args) if (typeof done === "function") response.once("finish", () => done());
      this.ended = true;
      this.completeBufferedResponse();
      return response;
    });

    for (const name of HEADER_SETTERS) {
      const set = response[name];
      this.overrideResponseMethod(name, (...args) => {
        if (!this.head) return set.apply(response, args);
        if (this.body) return response; // an error could end the process before the response is recorded
        throw Object.assign(new Error("Cannot set headers after they are sent to the client"), { code: "ERR_HTTP_HEADERS_SENT" });
      });
    }

    const outer = response[HELD];
    response[HELD] = this;
    this.restoreSteps.push(() => (response[HELD] = outer ?? this));
    this.overrideResponseGetter("headersSent", Held.headersSent);
    this.overrideResponseGetter("writableEnded", Held.writableEnded);
  }

  // All responses share these. Getters of their own would keep each alive until V8's next full collection.
  private static headersSent(this: NodeResponse): boolean {
    return this[HELD]!.begun;
  }

  private static writableEnded(this: NodeResponse): boolean {
    return this[HELD]!.ended;
  }

  get begun(): boolean {
    return this.head !== undefined;
  }

  /** Says that the response will not be completed. This does nothing if it is. */
  fail(error: unknown): void {
    this.reject(error);
  }

  /** Sends the complete response, with more headers. */
  release(more: Fields): void {
    const { response, head, body } = this;
    this.removeResponseOverrides();
    try {
      Object.assign(response, { statusCode: head?.status, statusMessage: head?.message });
      for (const name of FOR_THE_GUARD) response.removeHeader(name);
      if (this.decompressed) for (const name of ENCODED_BODY_HEADERS) response.removeHeader(name);
      setFields(response, more);
      (this.ended ? this.originalEnd : this.originalWrite)(body && (nodeBuffer()?.from(body) ?? body));
    } finally {
      this.afterRelease?.();
    }
  }

  /** Closes the connection, so that the caller notices that the response is incomplete. */
  abort(): void {
    this.response.destroy();
    this.removeResponseOverrides();
    this.afterRelease?.();
  }

  private removeResponseOverrides(): void {
    this.released = true;
    for (const step of this.restoreSteps) step();
  }

  /** Replaces a method until the release. It is not put back, because inner middleware may have wrapped it. */
  private overrideResponseMethod(name: "write" | "end" | "writeHead" | "flushHeaders" | (typeof HEADER_SETTERS)[number], replacement: Method): void {
    const { response } = this, original = response[name];
    if (original) override(response, name, (...args) => (this.released ? original.apply(response, args) : replacement(...args)));
  }

  private overrideResponseGetter(name: string, get: () => boolean): void {
    const { response } = this, before = Object.getOwnPropertyDescriptor(response, name);
    Object.defineProperty(response, name, { configurable: true, get });
    this.restoreSteps.push(() => (before ? Object.defineProperty(response, name, before) : Reflect.deleteProperty(response, name)));
  }

  private bufferStatusAndHeaders(status: number, more: unknown[]): NodeResponse {
    const { response } = this;
    if (this.body || this.head?.status === status) return response;
    response.statusCode = status;
    if (this.head) throw Object.assign(new Error("Cannot write headers after they are sent to the client"), { code: "ERR_HTTP_HEADERS_SENT" });
    if (!(status >= 100 && status <= 999)) throw new RangeError(`Invalid status code: ${status}`);
    if (typeof more[0] === "string") response.statusMessage = more[0];
    const given = more.find((argument) => argument && typeof argument === "object") ?? {};
    const flat: unknown[] = !Array.isArray(given) ? Object.entries(given).flat() : Array.isArray(given[0]) ? given.flat() : given;
    setFields(response, flat.flatMap((name, i) => (i % 2 ? [] : [flat[i + 1]].flat().map((value): Fields[0] => [String(name), String(value)]))));
    this.head = { status, message: response.statusMessage, headers: fieldsOf(response) };
    return response;
  }

  private bufferChunk([chunk, encoding]: unknown[]): void {
    if (this.body) return;
    let bytes: Uint8Array = new Uint8Array();
    if (typeof chunk === "string") bytes = nodeBuffer()?.from(chunk, typeof encoding === "string" ? encoding : "utf8") ?? toUtf8(chunk);
    else if (ArrayBuffer.isView(chunk)) bytes = new Uint8Array(chunk as Uint8Array); // a copy: the writer may reuse it
    else if (chunk && typeof chunk !== "function") throw new TypeError("a response chunk must be a string, a Buffer or a Uint8Array");
    if (!this.head) this.response.writeHead(this.response.statusCode); // as Node does, for hooks of inner middleware
    this.chunks.push(bytes);
    this.size += bytes.length;
    if (this.size >= (declaredLength(this.head?.headers ?? []) ?? Infinity)) this.completeBufferedResponse();
  }

  private completeBufferedResponse(): void {
    if (this.body || !this.head) return;
    const written = concat(this.chunks);
    if (!this.decompressed && wasDecompressed({ ...this.head, body: written })) {
      this.decompressed = true;
      this.head.headers = without(this.head.headers, ENCODED_BODY_HEADERS);
      if (!this.ended) return; // the Content-Length was that of the compressed body
    }

    const { status, headers } = this.head;
    this.chunks.length = 0;
    this.body = written.subarray(0, declaredLength(headers));
    this.deferSocketDestroy();
    const trailerFields = declaredLength(headers) === undefined ? trailersOf(this.response) : undefined,
      trailers = trailerFields && [...new Set(trailerFields.map(([name]) => name))];
    this.resolve(trailerFields && trailers
      ? { status, headers: [...without(headers, trailers), ...trailerFields], body: this.body, trailers }
      : { status, headers, body: this.body });
  }

  /** After an error, Express closes the connection of a response that looks sent. That must wait until it is. */
  private deferSocketDestroy(): void {
    const { socket } = this.response;
    if (!socket) return;
    const { destroy } = socket;
    override(socket, "destroy", (error) => {
      if (error || this.released) return destroy.call(socket, error);
      this.afterRelease = () => setTimeout(() => socket.destroy());
      return socket;
    });
    this.restoreSteps.push(() => (socket.destroy = destroy));
  }
}
