"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.exposes = void 0;
exports.configuredEndpoints = configuredEndpoints;
exports.neighbour = neighbour;
// The base URLs of nodes: as users write them, and as the cluster lists them.
const platform_js_1 = require("./platform.js");
const tags_js_1 = require("./tags.js");
const DEFAULT_ENDPOINT = "http://127.0.0.1:4747";
const URL_WITH_PATH = /^\s*(\w+:\/\/)?[^/,]*[^/,:]\/[^:]*$/; // one URL, even if its path has a comma
/** Parses a list of endpoints in the format of ONCED_ENDPOINTS. */
const splitEndpointList = (text) => text.split(",").map((part) => part.trim()).filter(Boolean);
/** Returns the endpoints in a URL, in a text that may have several with commas, or in a list of such. */
function toEndpointList(given) {
    if (typeof given === "string")
        return URL_WITH_PATH.test(given) ? [given] : splitEndpointList(given).length ? splitEndpointList(given) : [""];
    if (given instanceof URL)
        return [given.href];
    if (Array.isArray(given) || given instanceof Set)
        return [...given].flatMap(toEndpointList);
    const hint = (0, tags_js_1.isNonArrayObject)(given) ? ": options come second, as in onced(endpoints, options)" : "";
    throw new TypeError(`endpoints: pass a text such as "http://127.0.0.1:4747", or an array of them, not ${(0, tags_js_1.builtinClassName)(given)}${hint}`);
}
/** Returns the endpoints of a client. An empty list never stands for the default address, where another cluster may run. */
function configuredEndpoints(given, warn) {
    let list = given === undefined ? [] : toEndpointList(given);
    if (!list.length) {
        list = splitEndpointList((0, platform_js_1.env)("ONCED_ENDPOINTS") ?? "");
        if (given !== undefined && !list.length)
            throw new TypeError("endpoints: the list is empty: name a node, or pass undefined to use ONCED_ENDPOINTS or the default address");
        if (given !== undefined)
            warn("the list of endpoints is empty, so ONCED_ENDPOINTS is used: pass undefined if that is intended");
    }
    return list.length ? [...new Set(list.map(normalizeEndpointUrl))] : [DEFAULT_ENDPOINT];
}
function normalizeEndpointUrl(text) {
    const base = (text.includes("://") ? text : `http://${text}`).trim().replace(/\/+$/, "");
    let url;
    try {
        url = new URL(base);
    }
    catch {
        // reported below
    }
    if (!url || !/^https?:$/.test(url.protocol) || url.username || url.search || url.hash) {
        throw new TypeError(`${JSON.stringify(text)} is no base URL of a node, such as http://127.0.0.1:4747`);
    }
    return base;
}
/** Reports whether base is valid only on the machine itself, such as localhost. */
const isLocalhostUrl = (base) => /^(localhost|127\.\d+\.\d+\.\d+|0\.0\.0\.0|\[::1?\])$/.test(new URL(base).hostname);
/** Reports whether others on the network could read what is sent to base. */
const exposes = (base) => !base.startsWith("https:") && !isLocalhostUrl(base);
exports.exposes = exposes;
/**
 * Returns the endpoint of a node that another node has listed. Returns undefined if this client
 * cannot use the address, or must not trust it: another scheme could send the token over an
 * unencrypted connection.
 */
function neighbour(node, address) {
    if (!address)
        return undefined;
    const { protocol } = new URL(node);
    try {
        const base = normalizeEndpointUrl(address.includes("://") ? address : `${protocol}//${address}`), url = new URL(base);
        return url.protocol !== protocol || url.pathname !== "/" || (isLocalhostUrl(base) && !isLocalhostUrl(node)) ? undefined : base;
    }
    catch {
        return undefined;
    }
}
