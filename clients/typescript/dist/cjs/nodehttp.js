"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.proxylessHttpTransport = proxylessHttpTransport;
exports.httpsTransportWithCertificates = httpsTransportWithCertificates;
// Sends requests with node:http and node:https, for what fetch cannot do: use given certificates, and ignore a proxy.
const platform_js_1 = require("./platform.js");
const transport_js_1 = require("./transport.js");
const FILE_CHECK_INTERVAL = 1000; // ms after which the files are checked again
/** If a name has several addresses, the next one is tried after 250 ms. Idle connections are closed before a balancer does it. */
const AGENT_OPTIONS = { keepAlive: true, timeout: 30_000, autoSelectFamily: true, autoSelectFamilyAttemptTimeout: 250 };
/** Returns a transport for http:// that no proxy variable applies to. */
function proxylessHttpTransport() {
    let pool;
    return pooledTransport("connect", () => (pool ??= (0, platform_js_1.node)("http").then((module) => ({ module, agent: new module.Agent(AGENT_OPTIONS) }))));
}
/** Returns a transport for https:// with the CA certificates and the client certificate in these files, which may change. */
function httpsTransportWithCertificates(caFile, certificate) {
    let pool, latest, checkedAt = 0;
    async function reloadCertificatesIfChanged() {
        const fs = await (0, platform_js_1.node)("fs/promises");
        const files = [caFile, certificate].filter((name) => Boolean(name));
        const stamp = (await Promise.all(files.map((name) => fs.stat(name)))).map((s) => s.mtimeMs).join();
        if (pool?.stamp !== stamp) {
            const cert = certificate && (await fs.readFile(certificate));
            const key = certificate && (await fs.readFile(certificate.replace(/\.[^./\\]*$/, ".key")).catch(() => cert));
            const ca = caFile && (await fs.readFile(caFile));
            if (ca && !ca.includes("CERTIFICATE-----"))
                throw new Error(`${caFile} has no certificate in PEM format`); // Node would ignore it
            const module = await (0, platform_js_1.node)("https"), { createSecureContext } = await (0, platform_js_1.node)("tls");
            pool = { stamp, module, agent: new module.Agent({ ...AGENT_OPTIONS, secureContext: createSecureContext({ ca: ca || undefined, cert, key }) }) };
        }
        return pool;
    }
    return pooledTransport("secureConnect", () => {
        if (!latest || (0, platform_js_1.now)() - checkedAt >= FILE_CHECK_INTERVAL) {
            checkedAt = Infinity; // calls that start together share one check, and so one pool
            latest = reloadCertificatesIfChanged().catch((e) => Promise.reject(new transport_js_1.BadFile("the CA file or the client certificate", e)));
            latest.then(() => (checkedAt = (0, platform_js_1.now)()), () => (latest = undefined));
        }
        return latest;
    });
}
function pooledTransport(connected, pool) {
    return ({ base, path, method, headers, body, connectTimeout }) => {
        let request, stopped, markConnected;
        const connecting = new Promise((resolve) => (markConnected = resolve));
        const response = pool().then(({ module, agent }) => new Promise((resolve, reject) => {
            if (stopped)
                throw stopped;
            const sent = (request = module.request(base + path, { method, headers, agent }, (message) => {
                const parts = [];
                message.on("data", (part) => parts.push(part));
                message.on("error", reject);
                message.on("end", () => resolve({ status: message.statusCode, header: (name) => message.headers[name.toLowerCase()], text: (0, transport_js_1.joinChunksAsUtf8Text)(parts) }));
            }));
            sent.on("error", reject);
            sent.on("socket", (socket) => {
                if (sent.reusedSocket || !socket.connecting)
                    return markConnected();
                socket.on(connected, markConnected);
                if (connectTimeout === undefined)
                    return;
                const cancelConnectTimeout = (0, transport_js_1.startConnectTimeout)(connectTimeout, (why) => sent.destroy(why));
                for (const event of [connected, "close"])
                    socket.on(event, cancelConnectTimeout);
            });
            sent.end(body);
        }));
        response.then(markConnected, markConnected);
        return {
            response,
            connecting,
            stop() {
                stopped = (0, transport_js_1.newAbortError)();
                request?.destroy(stopped);
            },
        };
    };
}
