// Chooses how a client reaches its nodes, by its options and its runtime.
import { directHttp, httpsWith } from "./nodehttp.js";
import { env, isServer } from "./platform.js";
import { globalDispatcher, obeysProxyVariables, throughDispatcher, throughFetch } from "./transport.js";
export function networkOf(options) {
    const { fetch, batch } = options, maxConnections = options.maxConnections ?? (isServer() ? 64 : Infinity);
    if (typeof maxConnections !== "number" || !(maxConnections >= 8))
        throw new TypeError(`maxConnections: use a number of at least 8, not ${maxConnections}`);
    if (fetch)
        return { transport: throughFetch(fetch), batches: () => batch ?? false, maxConnections };
    const caFile = options.caFile ?? env("ONCED_CA_FILE"), certificate = options.certificate ?? env("ONCED_CLIENT_CERT");
    const secure = caFile || certificate ? httpsWith(caFile, certificate) : undefined, direct = directHttp();
    const globalFetch = throughFetch((url, init) => globalThis.fetch(url, init));
    const transport = (request) => {
        const plain = !request.base.startsWith("https:");
        if (secure && !plain)
            return secure(request);
        // Without TLS a token is sent only to this machine, and a proxy may be on another.
        if (plain && request.headers.Authorization && obeysProxyVariables())
            return direct(request);
        const dispatcher = globalDispatcher();
        return dispatcher ? throughDispatcher(dispatcher, request) : globalFetch(request);
    };
    return { transport, batches: () => batch ?? (secure !== undefined || globalDispatcher() !== undefined), maxConnections };
}
