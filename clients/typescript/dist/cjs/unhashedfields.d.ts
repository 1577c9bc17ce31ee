/** Reports the fields that are not compared, except those that the user has named. */
export declare class UnhashedFields {
    private readonly report;
    private readonly unseenFields;
    private readonly holders;
    private readonly tried;
    constructor(report: (fault: string) => void, unseenFields?: readonly string[]);
    /** Calls `check` for the value of a field. */
    inField<T>(name: string, check: () => T): T;
    /** Checks an object that counts by its own enumerable fields. */
    checkObject(value: object): void;
    /** Checks an array, map or set, which counts only by its items. */
    checkContainer(value: object): void;
    /** Checks that what toJSON has returned depends on all fields of its object. A method for output often omits or masks some. */
    checkToJson(value: unknown, json: unknown): void;
    private isNamed;
    private reportFields;
}
