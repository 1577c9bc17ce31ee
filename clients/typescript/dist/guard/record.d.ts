import { Members } from "../tags.js";
import type { KeyRecord } from "../types.js";
import { Outgoing } from "./message.js";
/** Headers of a response that are meant for the guard, and do not reach the caller. */
export declare const FOR_THE_GUARD: string[];
export declare const OMITTED_HEADER = "Onced-Response-Omitted";
export declare const UNRECORDED_HEADERS: string[];
/** Returns a response in at most limit bytes of JSON, if need be without its body and headers. */
export declare function encodeResponseForRecord(response: Outgoing, limit: number): Members;
/** Reports whether a recorded response lacks its body. */
export declare const recordedResponseLacksBody: (recorded: Members) => boolean;
/** Returns the replay of a settled record, if it has a response. `text` returns its response as JSON. */
export declare function buildReplayResponse(settled: KeyRecord, text: () => string): Outgoing | undefined;
/** Says what the replay of a record lacks of the first response. Returns undefined if it lacks nothing. */
export declare function describeLoss({ response, responseOmitted, redacted }: KeyRecord, replay: Outgoing): string | undefined;
