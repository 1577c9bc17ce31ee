/** What JSON.rawJSON returns. JSON.stringify writes its text as it is. */
export interface RawJson {
    readonly rawJSON: string;
}
export declare const rawJson: (text: string) => RawJson;
export declare const isRawJson: (value: unknown) => value is RawJson;
/** Parses a JSON object. A number that no float holds, as other languages record them, becomes a JSON.rawJSON. */
export declare function parseWithoutRounding(text: string): unknown;
