import type { Message, NodeResponse } from "./protocol.js";
/** With "replays-first" a node answers the replays at once, even without a quorum, and returns the other tries undecided. */
export type BatchMode = "replays-first" | "all";
/** The response to a try, or how it must be sent again. */
export type BatchResult = NodeResponse | "joined" | "alone";
export declare function buildBatchRequest(tries: Message[], mode: BatchMode): Message;
/** Splits the response to a batch of `count` tries. Returns undefined if it does not have their results. */
export declare function parseBatchResults(response: NodeResponse, count: number): BatchResult[] | undefined;
/** Reports whether one of the tries, the size or the route may be why a batch has no results. */
export declare function shouldRetryUnbatched({ status }: NodeResponse): boolean;
/** Returns for how many milliseconds no batch is sent to a node after this response. A cluster that is slow or busy goes on getting batches. */
export declare function noBatchingMsAfterFailure({ status }: NodeResponse): number;
