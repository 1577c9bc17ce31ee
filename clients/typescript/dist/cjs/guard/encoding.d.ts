import { Fields, Outgoing } from "./message.js";
/** Reports whether the Accept-Encoding of a request allows a content coding. */
export declare function acceptsEncoding(request: Fields, wanted: string): boolean;
/** Decodes a replay whose encoding the request does not accept. */
export declare function decompressUnlessAccepted(response: Outgoing, request: Fields): Promise<Outgoing>;
