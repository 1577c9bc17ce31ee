"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.accepts = accepts;
exports.acceptable = acceptable;
const platform_js_1 = require("../platform.js");
const message_js_1 = require("./message.js");
const coding = (name) => name.trim().toLowerCase().replace(/^x-gzip$/, "gzip");
/** Reports whether the Accept-Encoding of a request allows a content coding. */
function accepts(request, wanted) {
    const offers = (0, message_js_1.header)(request, "Accept-Encoding").split(",").map((offer) => offer.split(";"));
    const offer = offers.find(([name]) => coding(name) === wanted) ?? offers.find(([name]) => coding(name) === "*");
    return offer !== undefined && !offer.some((parameter) => /^q\s*=\s*0(\.0*)?$/i.test(parameter.trim()));
}
/** Decodes a replay whose encoding the request does not accept. */
async function acceptable(answer, request) {
    const used = coding((0, message_js_1.header)(answer.headers, "Content-Encoding"));
    if (!["gzip", "deflate", "br"].includes(used) || accepts(request, used))
        return answer;
    try {
        const body = used === "br"
            ? (await (0, platform_js_1.node)("zlib")).brotliDecompressSync(answer.body)
            : await new Response(new Blob([answer.body]).stream().pipeThrough(new DecompressionStream(used))).arrayBuffer();
        return { ...answer, headers: (0, message_js_1.without)(answer.headers, ["Content-Encoding"]), body: new Uint8Array(body) };
    }
    catch {
        return answer; // it is not what its header says, so it goes out as it did the first time
    }
}
