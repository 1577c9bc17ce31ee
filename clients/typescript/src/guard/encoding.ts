import { node } from "../platform.js";
import { Fields, Outgoing, header, without } from "./message.js";

const normalizeEncodingName = (name: string): string => name.trim().toLowerCase().replace(/^x-gzip$/, "gzip");

/** Reports whether the Accept-Encoding of a request allows a content coding. */
export function acceptsEncoding(request: Fields, wanted: string): boolean {
  const offers = header(request, "Accept-Encoding").split(",").map((offer) => offer.split(";"));
  const offer = offers.find(([name]) => normalizeEncodingName(name) === wanted) ?? offers.find(([name]) => normalizeEncodingName(name) === "*");
  return offer !== undefined && !offer.some((parameter) => /^q\s*=\s*0(\.0*)?$/i.test(parameter.trim()));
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
