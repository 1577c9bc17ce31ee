"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.buildBatchRequest = buildBatchRequest;
exports.parseBatchResults = parseBatchResults;
exports.shouldRetryUnbatched = shouldRetryUnbatched;
exports.noBatchingMsAfterFailure = noBatchingMsAfterFailure;
// The format of a batch: many tries in one request, each with the same response as if it had come alone.
const jsontext_js_1 = require("./jsontext.js");
function buildBatchRequest(tries, mode) {
    const { token, connectTimeout } = tries[tries.length - 1];
    return { op: `batch?joined=${mode}`, method: "POST", body: `{"operations":[${tries.map(encodeBatchItem).join()}]}`, token, connectTimeout, parked: 0 };
}
/** Every body is an object with at least one field. */
function encodeBatchItem({ op, notAfter, traceparent, body = "" }) {
    return `{"op":"${op}",${notAfter ? `"deadline":"${notAfter}",` : ""}${traceparent ? `"traceparent":${JSON.stringify(traceparent)},` : ""}${body.slice(1)}`;
}
/** Splits the response to a batch of `count` tries. Returns undefined if it does not have their results. */
function parseBatchResults(response, count) {
    const { results } = (response.body ?? {}), { head, sent } = response;
    if (response.status !== 200 || !Array.isArray(results) || results.length !== count || !results.every(Boolean))
        return undefined;
    let texts;
    return results.map(({ status, body }, i) => {
        if (status === 307)
            return body?.again === "joined" ? "joined" : "alone";
        if (body?.record?.responseLeftOut)
            return "alone"; // it did not fit into the batch's response
        return { status, head, body, sent, text: () => (0, jsontext_js_1.rawJsonMember)((texts ??= (0, jsontext_js_1.rawJsonArrayItems)((0, jsontext_js_1.rawJsonMember)(response.text(), "results")))[i], "body") };
    });
}
/** Reports whether one of the tries, the size or the route may be why a batch has no results. */
function shouldRetryUnbatched({ status }) {
    return status >= 400 && status < 500 && status !== 429;
}
/** Returns for how many milliseconds no batch is sent to a node after this response. A cluster that is slow or busy goes on getting batches. */
function noBatchingMsAfterFailure({ status }) {
    return [429, 502, 503, 504].includes(status) ? 0 : 1000;
}
