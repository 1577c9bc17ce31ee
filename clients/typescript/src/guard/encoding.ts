import { fromUtf8 } from "../bytes.js";
import { builtinModule, node } from "../platform.js";
import { Fields, Outgoing, declaredLength, hasBody, header, without } from "./message.js";

/** The headers that describe a compressed body, and are wrong once it is decompressed. */
export const ENCODED_BODY_HEADERS = ["Content-Encoding", "Content-Length"];

const normalizeEncodingName = (name: string): string => name.trim().toLowerCase().replace(/^x-gzip$/, "gzip");

/** Reports whether the Accept-Encoding of a request allows a content coding. */
export function acceptsEncoding(request: Fields, wanted: string): boolean {
  const offers = header(request, "Accept-Encoding").split(",").map((offer) => offer.split(";"));
  const offer = offers.find(([name]) => normalizeEncodingName(name) === wanted) ?? offers.find(([name]) => normalizeEncodingName(name) === "*");
  return offer !== undefined && !offer.some((parameter) => /^q\s*=\s*0(\.0*)?$/i.test(parameter.trim()));
}

type Decoder = (body: Uint8Array, options: { info: true }) => { engine: { bytesWritten: number } };

/** Reports whether all of a body is in a format that has no signature. Without Node's zlib it takes the header's word. */
function decodesWith(name: string, body: Uint8Array): boolean {
  const decode = (builtinModule("zlib") as Record<string, Decoder | undefined> | undefined)?.[name];
  try {
    return !decode || decode(body, { info: true }).engine.bytesWritten === body.length;
  } catch {
    return false;
  }
}

/** For each content coding that fetch decompresses, a function that recognises a body in that coding. */
const RECOGNISERS = new Map<string, (body: Uint8Array) => boolean>([
  ["gzip", (body) => body[0] === 0x1f && body[1] === 0x8b],
  ["zstd", (body) => (body[1] === 0xb5 && body[2] === 0x2f && body[3] === 0xfd) || (body[1] === 0x2a && body[2] === 0x4d && body[3] === 0x18)],
  ["deflate", (body) => decodesWith("inflateSync", body) || decodesWith("inflateRawSync", body)],
  ["br", (body) => decodesWith("brotliDecompressSync", body)],
]);

/**
 * Reports whether a body has been decompressed, although its headers still describe the compressed one.
 * fetch returns such responses, and a handler may copy their headers, so the body itself must tell.
 * `fetched` says that the response comes straight from a fetch that always decompresses.
 */
export function wasDecompressed({ status, headers, body }: Outgoing, fetched = false): boolean {
  const encoding = header(headers, "Content-Encoding");
  if (!encoding || !hasBody(status)) return false;
  const recognisers = encoding.split(",").map((name) => RECOGNISERS.get(normalizeEncodingName(name))), length = declaredLength(headers);
  if (recognisers.includes(undefined)) return false;
  if (fetched && body.length !== length) return true;

  // A short body may be a compressed one that was cut off. Only text is certainly not.
  if (body.length < (length ?? 1) && !fromUtf8(body)) return false;
  return !recognisers.at(-1)?.(body);
}

/** Decodes a replay whose encoding the request does not accept. */
export async function decompressUnlessAccepted(response: Outgoing, request: Fields): Promise<Outgoing> {
  const used = normalizeEncodingName(header(response.headers, "Content-Encoding"));
  if (!["gzip", "deflate", "br"].includes(used) || acceptsEncoding(request, used)) return response;
  try {
    const body = used === "br"
      ? (await node("zlib")).brotliDecompressSync(response.body)
      : await new Response(new Blob([response.body as BlobPart]).stream().pipeThrough(new DecompressionStream(used as CompressionFormat))).arrayBuffer();
    return { ...response, headers: without(response.headers, ["Content-Encoding"]), body: new Uint8Array(body) };
  } catch {
    return response; // it is not what its header says, so it goes out as it did the first time
  }
}
