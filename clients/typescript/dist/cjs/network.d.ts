import type { Settings } from "./nodes.js";
import { Fetch } from "./platform.js";
interface NetworkOptions {
    fetch?: Fetch;
    caFile?: string;
    certificate?: string;
    batch?: boolean;
    maxConnections?: number;
}
export declare function networkOf(options: NetworkOptions): Pick<Settings, "transport" | "batches" | "maxConnections">;
export {};
