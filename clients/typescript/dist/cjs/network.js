"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.networkOf = networkOf;
// Chooses how a client reaches its nodes, by its options and its runtime.
const nodehttp_js_1 = require("./nodehttp.js");
const platform_js_1 = require("./platform.js");
const transport_js_1 = require("./transport.js");
function networkOf(options) {
    const { fetch, batch } = options, maxConnections = options.maxConnections ?? ((0, platform_js_1.isServer)() ? 64 : Infinity);
    if (typeof maxConnections !== "number" || !(maxConnections >= 8))
        throw new TypeError(`maxConnections: use a number of at least 8, not ${maxConnections}`);
    if (fetch)
        return { transport: (0, transport_js_1.fetchTransport)(fetch), batches: () => batch ?? false, maxConnections };
    const caFile = options.caFile ?? (0, platform_js_1.env)("ONCED_CA_FILE"), certificate = options.certificate ?? (0, platform_js_1.env)("ONCED_CLIENT_CERT");
    const secure = caFile || certificate ? (0, nodehttp_js_1.httpsTransportWithCertificates)(caFile, certificate) : undefined, direct = (0, nodehttp_js_1.proxylessHttpTransport)();
    const globalFetch = (0, transport_js_1.fetchTransport)((url, init) => globalThis.fetch(url, init));
    const transport = (request) => {
        const plain = !request.base.startsWith("https:");
        if (secure && !plain)
            return secure(request);
        // Without TLS a token is sent only to this machine, and a proxy may be on another.
        if (plain && request.headers.Authorization && (0, transport_js_1.fetchObeysProxyEnvVars)())
            return direct(request);
        const dispatcher = (0, transport_js_1.undiciGlobalDispatcher)();
        return dispatcher ? (0, transport_js_1.sendThroughDispatcher)(dispatcher, request) : globalFetch(request);
    };
    return { transport, batches: () => batch ?? (secure !== undefined || (0, transport_js_1.undiciGlobalDispatcher)() !== undefined), maxConnections };
}
