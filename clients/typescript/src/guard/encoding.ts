import { node } from "../platform.js";
import { Fields, Outgoing, header, without } from "./message.js";

const coding = (name: string): string => name.trim().toLowerCase().replace(/^x-gzip$/, "gzip");

/** Reports whether the Accept-Encoding of a request allows a content coding. */
export function accepts(request: Fields, wanted: string): boolean {
  const offers = header(request, "Accept-Encoding").split(",").map((offer) => offer.split(";"));
  const offer = offers.find(([name]) => coding(name) === wanted) ?? offers.find(([name]) => coding(name) === "*");
  return offer !== undefined && !offer.some((parameter) => /^q\s*=\s*0(\.0*)?$/i.test(parameter.trim()));
}

/** Decodes a replay whose encoding the request does not accept. */
export async function acceptable(answer: Outgoing, request: Fields): Promise<Outgoing> {
  const used = coding(header(answer.headers, "Content-Encoding"));
  if (!["gzip", "deflate", "br"].includes(used) || accepts(request, used)) return answer;
  try {
    const body = used === "br"
      ? (await node("zlib")).brotliDecompressSync(answer.body)
      : await new Response(new Blob([answer.body as BlobPart]).stream().pipeThrough(new DecompressionStream(used as CompressionFormat))).arrayBuffer();
    return { ...answer, headers: without(answer.headers, ["Content-Encoding"]), body: new Uint8Array(body) };
  } catch {
    return answer; // it is not what its header says, so it goes out as it did the first time
  }
}
