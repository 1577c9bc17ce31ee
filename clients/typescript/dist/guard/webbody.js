// The body of a Request, which a guard reads before its handler does.
//
// A server discards a body that the handler leaves unread, and then serves the connection's next request.
// Hono's server for Node cannot do so once a part of that body has been read, so the guard drains the rest.
import { concat } from "../bytes.js";
import { sleep } from "../platform.js";
import { declaredLength, header } from "./message.js";
const MAX_DISCARDED = 64 << 20; // bytes; a body may be endless, and Hono's server gives up at this size too
/** Reads a stream to its end, or until it has given enough bytes. */
export async function read(stream, enough = Infinity) {
    const reader = stream?.getReader(), parts = [];
    for (let size = 0; reader && size < enough;) {
        const { done, value } = await reader.read();
        if (done)
            break;
        const part = typeof value === "string" ? new TextEncoder().encode(value) : new Uint8Array(value); // servers take both
        parts.push(part);
        size += part.length;
    }
    reader?.releaseLock();
    return concat(parts);
}
/** Returns the beginning of a body if it can be read, and leaves all of it to the handler. */
export async function beginningOf(request, enough) {
    try {
        const copy = request.clone().body, body = await read(copy, enough);
        copy?.cancel().catch(() => undefined);
        return body;
    }
    catch {
        return undefined;
    }
}
/** Reports whether a body may still be on its connection after so many bytes were read. */
export const mayHaveMoreThan = (headers, bytes) => (declaredLength(headers) ?? 0) > bytes || header(headers, "Transfer-Encoding") !== "";
const isUnread = (request) => !request.bodyUsed && request.body?.locked === false;
/** Discards the rest of a stream. It stays locked, so that a late reader gets an error and not a part of the body. */
export async function discardRest(reader) {
    try {
        for (let size = 0; size < MAX_DISCARDED;) {
            const { done, value } = await reader.read();
            if (done)
                return;
            size += value.length;
        }
    }
    catch {
        // The caller has gone.
    }
}
/** Takes an unread body off its connection. One within the limit is kept, for work that follows the response. */
export async function drainIfUnread(request, limit) {
    await sleep(0); // an error handler or outer middleware may be about to read it
    const start = isUnread(request) ? await beginningOf(request, limit + 1) : undefined;
    if (start && start.length > limit && isUnread(request))
        await discardRest(request.body.getReader());
}
/** Calls a handler, and drains the request's body at the end of the response. Until then, the response may stream from that body. */
export async function respondThenDrain(request, limit, respond) {
    const drain = () => void drainIfUnread(request, limit);
    let response;
    try {
        response = await respond();
    }
    catch (e) {
        drain();
        throw e;
    }
    if (!isUnread(request))
        return response;
    if (!response?.body) {
        drain();
        return response;
    }
    const { status, statusText, headers } = response, reader = response.body.getReader();
    const body = new ReadableStream({
        async pull(stream) {
            const { done, value } = await reader.read();
            if (done)
                drain();
            return done ? stream.close() : stream.enqueue(value);
        },
        cancel(reason) {
            drain();
            return reader.cancel(reason);
        },
    });
    return new Response(body, { status, statusText, headers });
}
