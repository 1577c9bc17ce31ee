/** Returns the private fields of an object, each with its #. */
export declare function privateFieldsOf(value: object): string[];
/** The source of a toJSON, and of the methods and getters that it names. */
export declare class ToJsonSource {
    private static readonly cache;
    readonly text: string;
    private readonly words;
    private readonly readsUnseen;
    static of(value: object): ToJsonSource;
    private constructor();
    /** Reports whether toJSON certainly does not read a field. */
    ignores(field: string): boolean;
}
