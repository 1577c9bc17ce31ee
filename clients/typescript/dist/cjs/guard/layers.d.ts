type Next = (error?: unknown) => void;
type ErrorHandler = (this: unknown, error: unknown, request: object, response: unknown, next: Next) => unknown;
interface Router {
    stack?: object[];
}
/** What is used of an application of Express 4 or 5. */
export interface Application {
    parent?: Application;
    _router?: Router;
    router?: Router;
    use?(handler: ErrorHandler): unknown;
}
/**
 * Calls `onError` with each error of the application before any error handler gets it. Layers are not
 * inserted, because that would shift the position of the requests that are under way.
 */
export declare function watchErrors(app: Application | undefined, onError: (error: unknown, request: object) => void): void;
/** Reports whether an error was made by http-errors, as those of Express and its body parsers are. A status alone may be another service's. */
export declare function isHttpError(error: unknown): boolean;
export {};
