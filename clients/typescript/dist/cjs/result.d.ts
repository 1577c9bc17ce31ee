import { Warn } from "./warnings.js";
/** What a function returned, ready to be recorded. */
export interface Result {
    /** What is recorded. Undefined if the record would lack a part of the content. */
    json: unknown;
    /** What the first caller gets. */
    first: unknown;
}
/** Refuses, before a claim, what would not do its work when it is called. */
export declare function checkWork(run: unknown): void;
/** Waits for work that a returned value still stands for: a generator, or promises inside it. */
export declare function finished(value: unknown): Promise<unknown>;
/**
 * Prepares a value for its record. What JSON has a form for gets that form, also for the first
 * caller. What JSON would empty or refuse gets a tag, and the first caller keeps the original.
 */
export declare function resultOf(value: unknown, warn: Warn): Result;
/** An instance of a global class, which the program's libraries need not declare. */
type Global<Name extends string> = Name extends keyof typeof globalThis ? ((typeof globalThis)[Name] extends {
    prototype: infer T;
} ? (unknown extends T ? never : T) : never) : never;
type Tagged = ReadonlyMap<unknown, unknown> | ReadonlySet<unknown> | Global<"URLSearchParams" | "Headers" | "FormData"> | ArrayBufferView | ArrayBuffer | RegExp;
type Callable = (...args: never[]) => unknown;
type HasBigint<T, Depth extends 0[] = []> = unknown extends T ? never : T extends bigint ? true : Depth["length"] extends 5 ? never : T extends Tagged | Callable | {
    toJSON(): unknown;
} ? never : T extends readonly unknown[] ? HasBigint<T[number], [...Depth, 0]> : T extends object ? HasBigint<T[keyof T], [...Depth, 0]> : never;
type Json<T> = unknown extends T ? T : T extends string | number | boolean ? T : T extends {
    toJSON(): infer J;
} ? J : T extends Tagged ? T : T extends Generator<infer Item> | AsyncGenerator<infer Item> ? Json<Item>[] : T extends Global<"Response" | "Blob"> | Promise<unknown> ? T : T extends (infer Item)[] ? (Item[] extends T ? Json<Item>[] : {
    [K in keyof T]: Json<T[K]>;
}) : T extends readonly (infer Item)[] ? (Item[] extends T ? readonly Json<Item>[] : {
    [K in keyof T]: Json<T[K]>;
}) : T extends object ? {
    [K in keyof T as unknown extends T[K] ? K : T[K] extends Callable ? never : K]: Json<T[K]>;
} : T;
/** What callers get of a result of type T. For example a Date is a string, and methods are gone. */
export type Recorded<T> = true extends HasBigint<T> ? T : Json<T>;
/** Gives the result of `once` or of a wrapped function its exact type. The value stays the same. */
export declare const recorded: <T>(result: T) => Recorded<T>;
/** Matches unless T depends on a type parameter. Generic code then gets an overload that returns T. */
export type Concrete<T> = Recorded<T> extends infer R ? R | unknown : never;
export {};
