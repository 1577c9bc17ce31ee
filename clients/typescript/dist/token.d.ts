import type { Warn } from "./warnings.js";
/** Returns the token without the white space around it. */
export declare function tokenOf(text: string): string;
/** The token that calls send. */
export interface Token {
    get(): string | undefined | Promise<string | undefined>;
    accepted?(sent: string | undefined): void;
    /** Reports whether there is another token, so that the call can be repeated. */
    refused?(sent: string | undefined): Promise<boolean>;
}
/**
 * Reads the token every few seconds. A new one may be half written, so the old one is kept until the new one is
 * accepted, or the old one is refused.
 */
export declare class TokenFile implements Token {
    private readonly file;
    private readonly warn;
    private current?;
    private candidate?;
    private candidateRefused;
    private readAt;
    private reading?;
    constructor(file: string, warn: Warn);
    get(): string | undefined | Promise<string | undefined>;
    accepted(sent: string | undefined): void;
    refused(sent: string | undefined): Promise<boolean>;
    private candidateOrCurrentToken;
    private promoteCandidateToken;
    /** Concurrent calls share one read. */
    private reload;
    private loadCandidateFromFile;
    private setCandidateToken;
}
