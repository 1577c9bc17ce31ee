/** A string such as "250ms", "1h30m" or "7d", or a number of milliseconds. */
export type Duration = string | number;
/** Returns a duration in milliseconds. */
export declare function ms(duration: Duration): number;
/** Returns a duration as the API takes it. */
export declare const written: (duration: Duration) => string;
