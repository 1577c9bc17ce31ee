"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.storedKey = exports.attemptOf = exports.headerName = exports.Guard = void 0;
exports.idempotent = idempotent;
/**
 * Guards the requests of a web service by their Idempotency-Key. This is for handlers that get
 * a Request and return a Response, as in Hono and Next. For Express use "onced/express".
 *
 *     import { onced } from "onced";
 *     import { idempotent } from "onced/web";
 *
 *     const caller = async (request) => (await verifySession(request))?.userId;
 *     export const POST = idempotent(onced(), { caller }, async (request) => {...});
 *
 * A replay does not reach the handler, so `caller` must verify who asks. Keys, digests and
 * recorded answers are the same as those of the gateway and of the middleware in other
 * languages, so each of them can replay what another has recorded.
 */
const encoding_js_1 = require("./guard/encoding.js");
const guard_js_1 = require("./guard/guard.js");
const message_js_1 = require("./guard/message.js");
const problem_js_1 = require("./guard/problem.js");
const record_js_1 = require("./guard/record.js");
const stray_js_1 = require("./guard/stray.js");
const webbody_js_1 = require("./guard/webbody.js");
const platform_js_1 = require("./platform.js");
var guard_js_2 = require("./guard/guard.js");
Object.defineProperty(exports, "Guard", { enumerable: true, get: function () { return guard_js_2.Guard; } });
var message_js_2 = require("./guard/message.js");
Object.defineProperty(exports, "headerName", { enumerable: true, get: function () { return message_js_2.headerName; } });
var run_js_1 = require("./guard/run.js");
Object.defineProperty(exports, "attemptOf", { enumerable: true, get: function () { return run_js_1.attemptOf; } });
var keys_js_1 = require("./keys.js");
Object.defineProperty(exports, "storedKey", { enumerable: true, get: function () { return keys_js_1.storedKey; } });
const isHono = (value) => typeof value?.newResponse === "function";
/**
 * Returns the pattern of the request's route, for warnings. Hono 5 shows it only to its own helper
 * `routePath`, under the one symbol of its request's class. Middleware has a second parameter, `next`.
 */
function routePatternOf(hono) {
    if (!hono || "routePath" in hono.req)
        return hono?.req.routePath;
    try {
        const [matches] = Reflect.get(hono.req, Object.getOwnPropertySymbols(Object.getPrototypeOf(hono.req))[0]);
        const routes = matches.slice(hono.req.routeIndex).map(([[, route]]) => route);
        return (routes.find(({ handler }) => handler.length < 2) ?? routes.at(-1))?.path;
    }
    catch {
        return undefined; // the guard then guesses the pattern from the path
    }
}
/**
 * Guards a handler that gets a Request and returns a Response. Further arguments are passed on.
 * In Hono pass the context, so that headers of outer middleware reach replays and refusals:
 * `app.post("/charges", (c) => guarded(c.req.raw, c))`.
 */
function idempotent(client, rules, handler) {
    const guard = new guard_js_1.Guard(client, rules);
    const running = new WeakMap(); // the headers as they were sent, while a handler sees them changed
    return async (request, ...more) => {
        const url = new URL(request.url), headers = running.get(request) ?? fieldsOf(request.headers), hono = more.find(isHono);
        if (!(0, message_js_1.header)(headers, "Host"))
            headers.push(["Host", url.host]);
        const head = { method: request.method, path: url.pathname, query: url.search.slice(1), host: url.host, headers };
        const give = (answer) => response({ ...answer, headers: (0, message_js_1.withOuter)(outerHeadersOf(hono), answer.headers) });
        if (!guard.covers(head)) {
            const lacksKey = guard.guards(head.method, true);
            if (lacksKey)
                void (0, webbody_js_1.beginningOf)(request, stray_js_1.MOST_SEARCHED).then((body) => guard.search(head, body));
            const pass = (passed) => {
                const halfRead = passed !== request || (lacksKey && (0, webbody_js_1.mayHaveMoreThan)(headers, stray_js_1.MOST_SEARCHED));
                return halfRead ? (0, webbody_js_1.respondThenDrain)(request, guard.maxBody, () => handler(passed, ...more)) : handler(passed, ...more);
            };
            const check = guard.methodFieldCheck(head, request, () => routePatternOf(hono));
            if (!check)
                return pass(request);
            check.checkQuery(head.query);
            const checked = check.isForm ? await withCheckedForm(request, check, guard.maxBody) : request;
            if (hono?.req.raw === request)
                hono.req.raw = checked;
            try {
                const passed = check.refusal ? undefined : await pass(checked);
                if (!check.refusal)
                    return passed;
            }
            catch (e) {
                if (!check.refusal)
                    throw e;
            }
            void (0, webbody_js_1.drainIfUnread)(request, guard.maxBody);
            return give(guard.refuse(check.refusal, headers).answer);
        }
        let first, answer, thrown, ran;
        const handle = (run) => withChanges(request, run, async (changed) => {
            running.set(request, headers);
            if (hono?.req.raw === request)
                hono.req.raw = changed;
            ran = run;
            (0, platform_js_1.override)(run, "route", () => routePatternOf(hono));
            run.outerHeaders = outerHeadersOf(hono);
            try {
                first = await handler(changed, ...more);
                run.thrown = hono?.error;
                if (run.thrown && !isHttpException(run.thrown))
                    run.noteEscape(run.thrown);
            }
            catch (e) {
                first = answerIn(e);
                thrown = e;
            }
            return (answer = await outgoing(first, run, request.signal));
        }).finally(() => running.delete(request));
        const arrivedAt = Date.now();
        const served = await bodyOf(request, headers, guard.maxBody).then((body) => guard.serve({ ...head, body, arrivedAt }, request, handle), (e) => {
            void (0, webbody_js_1.drainIfUnread)(request, guard.maxBody);
            return guard.refuse(e, headers);
        });
        if (ran)
            ran.route = undefined; // the map of runs would keep the request alive until a full collection
        if ("answer" in served)
            return give(served.answer);
        if (thrown)
            throw thrown;
        if (first.status < 200)
            return first;
        // The body is now sent whole, over another connection than the one that a fetched response describes.
        const own = (0, message_js_1.without)(answer.headers, [...record_js_1.FOR_THE_GUARD, ...(0, message_js_1.hopByHopNames)(answer.headers), ...served.first.map(([name]) => name)]);
        if ((0, message_js_1.header)(answer.headers, "Connection").toLowerCase() === "close")
            own.push(["Connection", "close"]);
        const sent = [...own, ...served.first];
        if (hono)
            forgetDroppedHeaders(hono, first, sent);
        return response({ ...answer, headers: sent }, first.statusText);
    };
}
/** Hono copies the headers of its context into the response, and would restore those that the guard has dropped. */
function forgetDroppedHeaders(hono, first, sent) {
    const dropped = (0, message_js_1.without)(fieldsOf(first.headers), sent.map(([name]) => name));
    if (!hono.finalized)
        for (const [name] of dropped)
            hono.header?.(name, undefined);
    else if (dropped.length && hono.res === first)
        hono.res = undefined;
}
/** Reports whether an error is Hono's HTTPException, or another that Hono takes for a response. */
const isHttpException = (error) => typeof error.getResponse === "function";
/** Checks a form. If it is over the limit, returns a copy of the request, whose body fails at a refused field. */
async function withCheckedForm(request, check, limit) {
    const start = await (0, webbody_js_1.beginningOf)(request, limit + 1);
    if (start)
        check.checkChunk(start, start.length <= limit);
    if (!start || start.length <= limit || check.refusal)
        return request;
    check.rewind();
    let reader;
    const body = new ReadableStream({
        async pull(stream) {
            const { done, value } = await (reader ??= request.body.getReader()).read();
            check.checkChunk(value ?? new Uint8Array(), done);
            if (check.refusal) {
                void (0, webbody_js_1.discardRest)(reader);
                throw check.refusal;
            }
            return done ? stream.close() : stream.enqueue(value);
        },
        cancel: (reason) => reader?.cancel(reason),
    }, { highWaterMark: 0 }); // a framework that has kept the original can still read that
    const { url, method, headers, signal } = request;
    return new request.constructor(url, { method, headers, signal, body, duplex: "half" });
}
const fieldsOf = (headers) => Array.from(headers, ([name, value]) => [(0, message_js_1.headerName)(name), value]);
/** Returns the response headers that Hono's outer middleware has set so far. */
const outerHeadersOf = (hono) => (hono ? fieldsOf(hono.newResponse(null).headers) : []);
const response = ({ status, headers, body }, statusText) => new Response((0, message_js_1.hasBody)(status) ? body : null, { status, statusText, headers: new Headers(headers) });
/** Returns the Content-Length, unless the body may have been decoded since, as fetch does. */
const lengthOf = (headers) => ((0, message_js_1.header)(headers, "Content-Encoding") ? undefined : (0, message_js_1.declaredLength)(headers));
async function bodyOf(request, headers, limit) {
    if (request.bodyUsed || request.body?.locked) {
        throw new TypeError("onced: the body was read before idempotent(): validate inside the guarded handler, or pass a request.clone() made earlier (Hono: await cloneRawRequest(c.req))");
    }
    if (((0, message_js_1.declaredLength)(headers) ?? 0) > limit)
        throw (0, problem_js_1.tooLarge)(limit);
    const copy = request.clone().body, body = await (0, webbody_js_1.read)(copy, limit + 1).catch(() => undefined);
    if (body && body.length > limit) {
        copy?.cancel().catch(() => undefined);
        throw (0, problem_js_1.tooLarge)(limit);
    }
    if (!body || (request.body && body.length < (lengthOf(headers) ?? 0)))
        throw (0, problem_js_1.cutBody)();
    return body;
}
/** Reads an answer. It is complete at its end or at its Content-Length. */
async function outgoing(answer, run, gone) {
    const { status, body: stream } = answer, headers = fieldsOf(answer.headers), length = lengthOf(headers);
    const fetched = Boolean(answer.url) && !("Bun" in globalThis); // Bun's fetch can leave a body compressed
    if (gone.aborted)
        run.hungUp();
    else
        gone.addEventListener("abort", () => run.hungUp());
    const body = (await (0, webbody_js_1.read)(stream, length)).subarray(0, length);
    if (body.length === length)
        stream?.pipeTo(new WritableStream()).catch(() => undefined); // its writer may have more to do
    return { status, headers: (0, encoding_js_1.wasDecompressed)({ status, headers, body }, fetched) ? (0, message_js_1.without)(headers, encoding_js_1.ENCODED_BODY_HEADERS) : headers, body };
}
/** Returns the answer that a thrown value stands for. Any other error is thrown on. */
function answerIn(error) {
    const isResponse = (value) => typeof value?.clone === "function" && typeof value.status === "number";
    if (isResponse(error))
        return error.clone();
    const thrown = Object(error);
    if (typeof thrown.getResponse === "function") { // Hono's HTTPException, whose body Hono still needs
        const answer = isResponse(thrown.res) ? new Response(thrown.res.clone().body, { status: thrown.status, headers: thrown.res.headers }) : thrown.getResponse();
        if (isResponse(answer))
            return answer;
    }
    const digest = typeof thrown.digest === "string" ? thrown.digest : "";
    const redirect = /^NEXT_REDIRECT;\w+;([^]*);(30\d);$/.exec(digest), refusal = /^NEXT_NOT_FOUND$|^NEXT_HTTP_ERROR_FALLBACK;(4\d\d)$/.exec(digest);
    if (redirect)
        return new Response(null, { status: Number(redirect[2]), headers: { Location: redirect[1] } });
    if (refusal)
        return new Response(null, { status: Number(refusal[1] ?? 404) });
    throw error;
}
/**
 * Calls use with the headers that the handler must see. They are changed in place if the runtime
 * allows it, so that the handler gets the framework's own request.
 */
async function withChanges(request, run, use) {
    const apply = (headers, changes) => {
        changes.forEach((value, name) => (value === undefined ? headers.delete(name) : headers.set(name, value)));
        return headers;
    };
    const before = new Map([...run.changes.keys()].map((name) => [name, request.headers.get(name) ?? undefined]));
    try {
        apply(request.headers, run.changes);
    }
    catch {
        const copy = new request.constructor(request, { headers: apply(new Headers(request.headers), run.changes) });
        run.attach(copy);
        return use(copy);
    }
    return use(request).finally(() => apply(request.headers, before));
}
