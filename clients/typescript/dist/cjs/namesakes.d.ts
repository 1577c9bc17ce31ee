interface Frame {
    scriptName: string;
    scriptId: string;
    lineNumber: number;
    columnNumber: number;
}
/** A function as it was first wrapped. All closures of one source are one definition. */
export declare class Definition {
    readonly operation: string;
    private readonly source;
    private readonly frames;
    constructor(operation: string, source: string, frames: Frame[]);
    get place(): string;
    /** Whether the source and its place say enough to fail a program at its start. */
    get isPlainlyWritten(): boolean;
    /** Reports whether this is another function, and not the same one from a reloaded module or another bundle. */
    differsFrom(other: Definition): boolean;
}
/** The wrapped functions of one namespace that have no operation of their own. */
export declare class Namesakes {
    private static readonly all;
    private readonly byFunction;
    private readonly bySource;
    private readonly byTemplate;
    private recentKeys;
    private earlierKeys;
    /** Returns those of all clients that reach the same keys in the same way. */
    static of(transport: object, endpoints: readonly string[], namespace: string): Namesakes;
    /** Notes a function, and throws if another one certainly has the same operation and keys. Only `wrap` itself may call this. */
    define(run: {
        name: string;
    }, key: unknown): Definition;
    /** Notes the key of a call, and throws if another function with the same operation has recently used it. */
    use(definition: Definition, key: string): void;
}
export {};
