"use strict";
// Express shows an error only to the layers after the one that threw it, and the first of them may respond.
Object.defineProperty(exports, "__esModule", { value: true });
exports.watchErrors = watchErrors;
exports.isHttpError = isHttpError;
const watched = new WeakSet(); // applications, and the prototypes of their layers
/**
 * Calls `onError` with each error of the application before any error handler gets it. Layers are not
 * inserted, because that would shift the position of the requests that are under way.
 */
function watchErrors(app, onError) {
    if (!app || watched.has(app))
        return;
    watched.add(app);
    if (app.parent)
        return watchErrors(app.parent, onError);
    app.use?.((error, request, _response, next) => {
        onError(error, request);
        next(error);
    });
    const layer = (app._router ?? app.router)?.stack?.[0], shared = layer && Object.getPrototypeOf(layer);
    const name = ["handleError", "handle_error"].find((method) => typeof shared?.[method] === "function");
    if (!name || watched.has(shared))
        return;
    watched.add(shared);
    const handle = shared[name];
    shared[name] = function (error, request, response, next) {
        onError(error, request);
        return handle.call(this, error, request, response, next);
    };
}
/** Reports whether an error was made by http-errors, as those of Express and its body parsers are. A status alone may be another service's. */
function isHttpError(error) {
    const { expose, status, statusCode } = Object(error);
    return typeof expose === "boolean" && typeof statusCode === "number" && status === statusCode;
}
