import type { Warn } from "./warnings.js";
/** Returns the endpoints of a client. An empty list never stands for the default address, where another cluster may run. */
export declare function configuredEndpoints(given: unknown, warn: Warn): string[];
/** Reports whether others on the network could read what is sent to base. */
export declare const exposes: (base: string) => boolean;
/**
 * Returns the endpoint of a node that another node has listed. Returns undefined if this client
 * cannot use the address, or must not trust it: another scheme could send the token over an
 * unencrypted connection.
 */
export declare function neighbour(node: string, address?: string): string | undefined;
