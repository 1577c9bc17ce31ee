// Chooses how a client reaches its nodes, by its options and its runtime.
import { proxylessHttpTransport, httpsTransportWithCertificates } from "./nodehttp.js";
import { env, isServer } from "./platform.js";
import { undiciGlobalDispatcher, fetchObeysProxyEnvVars, sendThroughDispatcher, fetchTransport } from "./transport.js";
export function networkOf(options) {
    const { fetch, batch } = options, maxConnections = options.maxConnections ?? (isServer() ? 64 : Infinity);
    if (typeof maxConnections !== "number" || !(maxConnections >= 8))
        throw new TypeError(`maxConnections: use a number of at least 8, not ${maxConnections}`);
    if (fetch)
        return { transport: fetchTransport(fetch), batches: () => batch ?? false, maxConnections };
    const caFile = options.caFile ?? env("ONCED_CA_FILE"), certificate = options.certificate ?? env("ONCED_CLIENT_CERT");
    const secure = caFile || certificate ? httpsTransportWithCertificates(caFile, certificate) : undefined, direct = proxylessHttpTransport();
    const globalFetch = fetchTransport((url, init) => globalThis.fetch(url, init));
    const transport = (request) => {
        const plain = !request.base.startsWith("https:");
        if (secure && !plain)
            return secure(request);
        // Without TLS a token is sent only to this machine, and a proxy may be on another.
        if (plain && request.headers.Authorization && fetchObeysProxyEnvVars())
            return direct(request);
        const dispatcher = undiciGlobalDispatcher();
        return dispatcher ? sendThroughDispatcher(dispatcher, request) : globalFetch(request);
    };
    return { transport, batches: () => batch ?? (secure !== undefined || undiciGlobalDispatcher() !== undefined), maxConnections };
}
