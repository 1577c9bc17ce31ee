import { Fields } from "./message.js";
/** Reads a stream to its end, or until it has given enough bytes. */
export declare function read(stream: ReadableStream<Uint8Array> | null, enough?: number): Promise<Uint8Array>;
/** Returns the beginning of a body if it can be read, and leaves all of it to the handler. */
export declare function beginningOf(request: Request, enough: number): Promise<Uint8Array | undefined>;
/** Reports whether a body may still be on its connection after so many bytes were read. */
export declare const mayHaveMoreThan: (headers: Fields, bytes: number) => boolean;
/** Discards the rest of a stream. It stays locked, so that a late reader gets an error and not a part of the body. */
export declare function discardRest(reader: ReadableStreamDefaultReader<Uint8Array>): Promise<void>;
/** Takes an unread body off its connection. One within the limit is kept, for work that follows the response. */
export declare function drainIfUnread(request: Request, limit: number): Promise<void>;
/** Calls a handler, and drains the request's body at the end of the response. Until then, the response may stream from that body. */
export declare function respondThenDrain(request: Request, limit: number, respond: () => Response | Promise<Response>): Promise<Response>;
