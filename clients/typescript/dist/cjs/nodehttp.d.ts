import { Transport } from "./transport.js";
/** Returns a transport for http:// that no proxy variable applies to. */
export declare function proxylessHttpTransport(): Transport;
/** Returns a transport for https:// with the CA certificates and the client certificate in these files, which may change. */
export declare function httpsTransportWithCertificates(caFile?: string, certificate?: string): Transport;
