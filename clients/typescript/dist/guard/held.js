import { concat, toUtf8 } from "../bytes.js";
import { nodeBuffer, override } from "../platform.js";
import { ENCODED_BODY_HEADERS, wasDecompressed } from "./encoding.js";
import { declaredLength, headerName, headerValues, without } from "./message.js";
import { FOR_THE_GUARD } from "./record.js";
const HELD = Symbol();
const HEADER_SETTERS = ["setHeader", "appendHeader", "removeHeader"];
export function fieldsOf(response) {
    const fields = [];
    for (const [name, value] of Object.entries(response.getHeaders())) {
        for (const line of Array.isArray(value) ? value : [value])
            fields.push([headerName(name), String(line)]);
    }
    return fields;
}
/** Node has no getter for trailers. Replacing addTrailers would cost time in every response. */
function trailersOf({ _trailer: text }) {
    return text ? Array.from(text.matchAll(/^([^:]+): (.*)\r$/gm), ([, name, value]) => [headerName(name), value]) : undefined;
}
export function setFields(response, fields) {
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
    constructor(response) {
        this.response = response;
        this.chunks = [];
        this.size = 0;
        this.decompressed = false; // the handler has copied the headers of a compressed body, and writes it decompressed
        this.ended = false;
        this.released = false;
        this.restoreSteps = [];
        this.answer = new Promise((resolve, reject) => ([this.resolve, this.reject] = [resolve, reject]));
        const { write, end, writeHead } = response;
        [this.originalWrite, this.originalEnd] = [write.bind(response), end.bind(response)];
        this.restoreSteps.push(() => (response.writeHead = writeHead)); // hooks of inner middleware have run
        this.overrideResponseMethod("writeHead", (status, ...more) => this.bufferStatusAndHeaders(Number(status), more));
        this.overrideResponseMethod("flushHeaders", () => this.bufferChunk([]));
        this.overrideResponseMethod("write", (...args) => {
            this.bufferChunk(args);
            for (const done of args)
                if (typeof done === "function")
                    queueMicrotask(() => done());
            return true;
        });
        this.overrideResponseMethod("end", (...args) => {
            if (this.head && !this.body && response.statusCode >= 500 && response.statusCode !== this.head.status)
                this.fail(new Error("the handler failed in the middle of its response"));
            this.bufferChunk(args);
            for (const done of args)
                if (typeof done === "function")
                    response.once("finish", () => done());
            this.ended = true;
            this.completeBufferedResponse();
            return response;
        });
        for (const name of HEADER_SETTERS) {
            const set = response[name];
            this.overrideResponseMethod(name, (...args) => {
                if (!this.head)
                    return set.apply(response, args);
                if (this.body)
                    return response; // an error could end the process before the response is recorded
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
    static headersSent() {
        return this[HELD].begun;
    }
    static writableEnded() {
        return this[HELD].ended;
    }
    get begun() {
        return this.head !== undefined;
    }
    /** Says that the response will not be completed. This does nothing if it is. */
    fail(error) {
        this.reject(error);
    }
    /** Sends the complete response, with more headers. */
    release(more) {
        const { response, head, body } = this;
        this.removeResponseOverrides();
        try {
            Object.assign(response, { statusCode: head?.status, statusMessage: head?.message });
            for (const name of FOR_THE_GUARD)
                response.removeHeader(name);
            if (this.decompressed)
                for (const name of ENCODED_BODY_HEADERS)
                    response.removeHeader(name);
            setFields(response, more);
            (this.ended ? this.originalEnd : this.originalWrite)(body && (nodeBuffer()?.from(body) ?? body));
        }
        finally {
            this.afterRelease?.();
        }
    }
    /** Closes the connection, so that the caller notices that the response is incomplete. */
    abort() {
        this.response.destroy();
        this.removeResponseOverrides();
        this.afterRelease?.();
    }
    removeResponseOverrides() {
        this.released = true;
        for (const step of this.restoreSteps)
            step();
    }
    /** Replaces a method until the release. It is not put back, because inner middleware may have wrapped it. */
    overrideResponseMethod(name, replacement) {
        const { response } = this, original = response[name];
        if (original)
            override(response, name, (...args) => (this.released ? original.apply(response, args) : replacement(...args)));
    }
    overrideResponseGetter(name, get) {
        const { response } = this, before = Object.getOwnPropertyDescriptor(response, name);
        Object.defineProperty(response, name, { configurable: true, get });
        this.restoreSteps.push(() => (before ? Object.defineProperty(response, name, before) : Reflect.deleteProperty(response, name)));
    }
    bufferStatusAndHeaders(status, more) {
        const { response } = this;
        if (this.body || this.head?.status === status)
            return response;
        response.statusCode = status;
        if (this.head)
            throw Object.assign(new Error("Cannot write headers after they are sent to the client"), { code: "ERR_HTTP_HEADERS_SENT" });
        if (!(status >= 100 && status <= 999))
            throw new RangeError(`Invalid status code: ${status}`);
        if (typeof more[0] === "string")
            response.statusMessage = more[0];
        const given = more.find((argument) => argument && typeof argument === "object") ?? {};
        const flat = !Array.isArray(given) ? Object.entries(given).flat() : Array.isArray(given[0]) ? given.flat() : given;
        setFields(response, flat.flatMap((name, i) => (i % 2 ? [] : [flat[i + 1]].flat().map((value) => [String(name), String(value)]))));
        this.head = { status, message: response.statusMessage, headers: fieldsOf(response) };
        return response;
    }
    bufferChunk([chunk, encoding]) {
        if (this.body)
            return;
        let bytes = new Uint8Array();
        if (typeof chunk === "string")
            bytes = nodeBuffer()?.from(chunk, typeof encoding === "string" ? encoding : "utf8") ?? toUtf8(chunk);
        else if (ArrayBuffer.isView(chunk))
            bytes = new Uint8Array(chunk); // a copy: the writer may reuse it
        else if (chunk && typeof chunk !== "function")
            throw new TypeError("a response chunk must be a string, a Buffer or a Uint8Array");
        if (!this.head)
            this.response.writeHead(this.response.statusCode); // as Node does, for hooks of inner middleware
        this.chunks.push(bytes);
        this.size += bytes.length;
        if (this.size >= (declaredLength(this.head?.headers ?? []) ?? Infinity))
            this.completeBufferedResponse();
    }
    completeBufferedResponse() {
        if (this.body || !this.head)
            return;
        const written = concat(this.chunks);
        if (!this.decompressed && wasDecompressed({ ...this.head, body: written })) {
            this.decompressed = true;
            this.head.headers = without(this.head.headers, ENCODED_BODY_HEADERS);
            if (!this.ended)
                return; // the Content-Length was that of the compressed body
        }
        const { status, headers } = this.head;
        this.chunks.length = 0;
        this.body = written.subarray(0, declaredLength(headers));
        this.deferSocketDestroy();
        const trailerFields = declaredLength(headers) === undefined ? trailersOf(this.response) : undefined, trailers = trailerFields && [...new Set(trailerFields.map(([name]) => name))];
        this.resolve(trailerFields && trailers
            ? { status, headers: [...without(headers, trailers), ...trailerFields], body: this.body, trailers }
            : { status, headers, body: this.body });
    }
    /** After an error, Express closes the connection of a response that looks sent. That must wait until it is. */
    deferSocketDestroy() {
        const { socket } = this.response;
        if (!socket)
            return;
        const { destroy } = socket;
        override(socket, "destroy", (error) => {
            if (error || this.released)
                return destroy.call(socket, error);
            this.afterRelease = () => setTimeout(() => socket.destroy());
            return socket;
        });
        this.restoreSteps.push(() => (socket.destroy = destroy));
    }
}
