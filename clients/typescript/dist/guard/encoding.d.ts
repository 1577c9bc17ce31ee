import { Fields, Outgoing } from "./message.js";
/** The headers that describe a compressed body, and are wrong once it is decompressed. */
export declare const ENCODED_BODY_HEADERS: string[];
/** Reports whether the Accept-Encoding of a request allows a content coding. */
export declare function acceptsEncoding(request: Fields, wanted: string): boolean;
/**
 * Reports whether a body has been decompressed, although its headers still describe the compressed one.
 * fetch returns such responses, and a handler may copy their headers, so the body itself must tell.
 * `fetched` says that the response comes straight from a fetch that always decompresses.
 */
export declare function wasDecompressed({ status, headers, body }: Outgoing, fetched?: boolean): boolean;
/** Decodes a replay whose encoding the request does not accept. */
export declare function decompressUnlessAccepted(response: Outgoing, request: Fields): Promise<Outgoing>;
