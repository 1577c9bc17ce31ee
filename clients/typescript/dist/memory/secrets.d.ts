/** Reports whether a JSON value has a field with the name of a secret, or a text in the shape of one. */
export declare function hasSecret(value: unknown): boolean;
