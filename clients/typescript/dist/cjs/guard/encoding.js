"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.acceptsEncoding = acceptsEncoding;
exports.decompressUnlessAccepted = decompressUnlessAccepted;
const platform_js_1 = require("../platform.js");
const message_js_1 = require("./message.js");
const normalizeEncodingName = (name) => name.trim().toLowerCase().replace(/^x-gzip$/, "gzip");
/** Reports whether the Accept-Encoding of a request allows a content coding. */
function acceptsEncoding(request, wanted) {
    const offers = (0, message_js_1.header)(request, "Accept-Encoding").split(",").map((offer) => offer.split(";"));
    const offer = offers.find(([name]) => normalizeEncodingName(name) === wanted) ?? offers.find(([name]) => normalizeEncodingName(name) === "*");
    return offer !== undefined && !offer.some((parameter) => /^q\s*=\s*0(\.0*)?$/i.test(parameter.trim()));
}
/** Decodes a replay whose encoding the request does not accept. */
async function decompressUnlessAccepted(response, request) {
    const used = normalizeEncodingName((0, message_js_1.header)(response.headers, "Content-Encoding"));
    if (!["gzip", "deflate", "br"].includes(used) || acceptsEncoding(request, used))
        return response;
    try {
        const body = used === "br"
            ? (await (0, platform_js_1.node)("zlib")).brotliDecompressSync(response.body)
            : await new Response(new Blob([response.body]).stream().pipeThrough(new DecompressionStream(used))).arrayBuffer();
        return { ...response, headers: (0, message_js_1.without)(response.headers, ["Content-Encoding"]), body: new Uint8Array(body) };
    }
    catch {
        return response; // it is not what its header says, so it goes out as it did the first time
    }
}
