import { OncedError } from "./errors.js";
import type { Call, KeyRecord, Probe, Settler } from "./types.js";
/** Returns what settles the keys of cluster. */
export declare function settler(cluster: Settler, { ask, client }: Probe): Settler;
/**
 * Asks once, and returns the record of the key. Throws Uncertain with the reason if nothing was
 * settled. Only the attempt that was there before the question is settled.
 */
export declare function askOnce(cluster: Settler, key: string, probe: Probe, patience: number): Promise<KeyRecord>;
/**
 * Asks about an uncertain key until it is settled or `wait` has passed, and at least once. If
 * the outcome is still not known, the reason is added to doubt.
 */
export declare function untilKnown(cluster: Settler, call: Call, probe: Probe, doubt: OncedError): Promise<KeyRecord | undefined>;
