import { Refused } from "../errors.js";
import type { Warn } from "../warnings.js";
/** Checks one request. */
export declare class MethodFieldCheck {
    private readonly methods;
    private readonly contentType;
    private readonly warn;
    private readonly warnOfJson;
    /** Set once a field has named a guarded method. */
    refusal: Refused | undefined;
    readonly isForm: boolean;
    private readonly separator;
    private unfinished;
    constructor(methods: string[], contentType: string, warn: Warn, warnOfJson: () => void);
    /** Checks the query. If that lets JSON pass, which is not searched, it warns. */
    checkQuery(query: string): void;
    private checkUrlEncoded;
    /** Checks a form as a parser has left it. */
    checkParsed(body: unknown): void;
    /** Checks the fields that end in these bytes of the form. */
    checkChunk(bytes: Uint8Array, last: boolean): void;
    /** Expects the form again from its first byte. */
    rewind(): void;
    private checkPart;
    private checkField;
}
