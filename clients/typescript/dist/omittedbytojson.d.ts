/** The names that lead from an object to one of its values. */
type Path = string[];
/** The results for one request: by class, and by the fields that were tried. */
export type TriedFields = Map<unknown, Map<string, Path[]>>;
/** Libraries keep their own state under such names. */
export declare const isLibraryState: (name: string) => boolean;
/** Returns the paths of the fields whose change would not change `json`, which the object's toJSON has returned. */
export declare function fieldsOmittedByToJson(value: object, json: unknown, tried: TriedFields): Path[];
export {};
