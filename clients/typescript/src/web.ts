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
import { ENCODED_BODY_HEADERS, wasDecompressed } from "./guard/encoding.js";
import { Guard, Served } from "./guard/guard.js";
import { Fields, Outgoing, declaredLength, hasBody, header, headerName, hopByHopNames, withOuter, without } from "./guard/message.js";
import type { MethodFieldCheck } from "./guard/methodfield.js";
import { cutBody, tooLarge } from "./guard/problem.js";
import { FOR_THE_GUARD } from "./guard/record.js";
import type { Rules } from "./guard/rules.js";
import type { Run } from "./guard/run.js";
import { MOST_SEARCHED } from "./guard/stray.js";
import { beginningOf, discardRest, drainIfUnread, mayHaveMoreThan, read, respondThenDrain } from "./guard/webbody.js";
import type { Client } from "./index.js";
import { override } from "./platform.js";

export { Guard } from "./guard/guard.js";
export { headerName } from "./guard/message.js";
export type { Incoming, Outgoing } from "./guard/message.js";
export type { Rules } from "./guard/rules.js";
export { attemptOf } from "./guard/run.js";
export { storedKey } from "./keys.js";

/** What is used of Hono's context. */
interface HonoContext {
  req: { raw: Request; routePath?: string; routeIndex?: number };
  error?: unknown;
  finalized?: boolean;
  res?: Response;
  header?(name: string, value: undefined): void;
  newResponse(body: null): Response;
}

const isHono = (value: unknown): value is HonoContext => typeof (value as HonoContext | undefined)?.newResponse === "function";

type HonoMatches = [[[handler: unknown, route: { path: string; handler: { length: number } }]][]];

/**
 * Returns the pattern of the request's route, for warnings. Hono 5 shows it only to its own helper
 * `routePath`, under the one symbol of its request's class. Middleware has a second parameter, `next`.
 */
function routePatternOf(hono: HonoContext | undefined): string | undefined {
  if (!hono || "routePath" in hono.req) return hono?.req.routePath;
  try {
    const [matches] = Reflect.get(hono.req, Object.getOwnPropertySymbols(Object.getPrototypeOf(hono.req))[0]) as HonoMatches;
    const routes = matches.slice(hono.req.routeIndex).map(([[, route]]) => route);
    return (routes.find(({ handler }) => handler.length < 2) ?? routes.at(-1))?.path;
  } catch {
    return undefined; // the guard then guesses the pattern from the path
  }
}

/**
 * Guards a handler that gets a Request and returns a Response. Further arguments are passed on.
 * In Hono pass the context, so that headers of outer middleware reach replays and refusals:
 * `app.post("/charges", (c) => guarded(c.req.raw, c))`.
 */
export function idempotent<R extends Request, A extends unknown[]>(
  client: Client, rules: Rules<R>, handler: (request: R, ...more: A) => Response | Promise<Response>,
): (request: R, ...more: A) => Promise<Response> {
  const guard = new Guard(client, rules);
  const running = new WeakMap<R, Fields>(); // the headers as they were sent, while a handler sees them changed
  return async (request, ...more) => {
    const url = new URL(request.url), headers = running.get(request) ?? fieldsOf(request.headers), hono = more.find(isHono);
    if (!header(headers, "Host")) headers.push(["Host", url.host]);
    const head = { method: request.method, path: url.pathname, query: url.search.slice(1), host: url.host, headers };
    const give = (answer: Outgoing): Response => response({ ...answer, headers: withOuter(outerHeadersOf(hono), answer.headers) });
    if (!guard.covers(head)) {
      const lacksKey = guard.guards(head.method, true);
      if (lacksKey) void beginningOf(request, MOST_SEARCHED).then((body) => guard.search(head, body));
      const pass = (passed: R): Response | Promise<Response> => {
        const halfRead = passed !== request || (lacksKey && mayHaveMoreThan(headers, MOST_SEARCHED));
        return halfRead ? respondThenDrain(request, guard.maxBody, () => handler(passed, ...more)) : handler(passed, ...more);
      };
      const check = guard.methodFieldCheck(head, request, () => routePatternOf(hono));
      if (!check) return pass(request);

      check.checkQuery(head.query);
      const checked = check.isForm ? await withCheckedForm(request, check, guard.maxBody) : request;
      if (hono?.req.raw === request) hono.req.raw = checked;
      try {
        const passed = check.refusal ? undefined : await pass(checked);
        if (!check.refusal) return passed!;
      } catch (e) {
        if (!check.refusal) throw e;
      }
      void drainIfUnread(request, guard.maxBody);
      return give(guard.refuse(check.refusal, headers).answer);
    }
    let first!: Response, answer!: Outgoing, thrown: unknown, ran: Run | undefined;
    const handle = (run: Run): Promise<Outgoing> => withChanges(request, run, async (changed) => {
      running.set(request, headers);
      if (hono?.req.raw === request) hono.req.raw = changed;
      ran = run;
      override(run, "route", () => routePatternOf(hono));
      run.outerHeaders = outerHeadersOf(hono);
      try {
        first = await handler(changed, ...more);
        run.thrown = hono?.error;
        if (run.thrown && !isHttpException(run.thrown)) run.noteEscape(run.thrown);
      } catch (e) {
        first = answerIn(e);
        thrown = e;
      }
      return (answer = await outgoing(first, run, request.signal));
    }).finally(() => running.delete(request));
    const arrivedAt = Date.now();
    const served: Served = await bodyOf(request, headers, guard.maxBody).then((body) => guard.serve({ ...head, body, arrivedAt }, request, handle), (e) => {
      void drainIfUnread(request, guard.maxBody);
      return guard.refuse(e, headers);
    });
    if (ran) ran.route = undefined; // the map of runs would keep the request alive until a full collection
    if ("answer" in served) return give(served.answer);
    if (thrown) throw thrown;
    if (first.status < 200) return first;
    // The body is now sent whole, over another connection than the one that a fetched response describes.
    const own = without(answer.headers, [...FOR_THE_GUARD, ...hopByHopNames(answer.headers), ...served.first.map(([name]) => name)]);
    if (header(answer.headers, "Connection").toLowerCase() === "close") own.push(["Connection", "close"]);
    const sent = [...own, ...served.first];
    if (hono) forgetDroppedHeaders(hono, first, sent);
    return response({ ...answer, headers: sent }, first.statusText);
  };
}

/** Hono copies the headers of its context into the response, and would restore those that the guard has dropped. */
function forgetDroppedHeaders(hono: HonoContext, first: Response, sent: Fields): void {
  const dropped = without(fieldsOf(first.headers), sent.map(([name]) => name));
  if (!hono.finalized) for (const [name] of dropped) hono.header?.(name, undefined);
  else if (dropped.length && hono.res === first) hono.res = undefined;
}

/** Reports whether an error is Hono's HTTPException, or another that Hono takes for a response. */
const isHttpException = (error: unknown): boolean => typeof (error as { getResponse?: unknown }).getResponse === "function";

/** Checks a form. If it is over the limit, returns a copy of the request, whose body fails at a refused field. */
async function withCheckedForm<R extends Request>(request: R, check: MethodFieldCheck, limit: number): Promise<R> {
  const start = await beginningOf(request, limit + 1);
  if (start) check.checkChunk(start, start.length <= limit);
  if (!start || start.length <= limit || check.refusal) return request;

  check.rewind();
  let reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
  const body = new ReadableStream<Uint8Array>({
    async pull(stream) {
      const { done, value } = await (reader ??= request.body!.getReader()).read();
      check.checkChunk(value ?? new Uint8Array(), done);
      if (check.refusal) {
        void discardRest(reader);
        throw check.refusal;
      }
      return done ? stream.close() : stream.enqueue(value);
    },
    cancel: (reason) => reader?.cancel(reason),
  }, { highWaterMark: 0 }); // a framework that has kept the original can still read that
  const { url, method, headers, signal } = request;
  return new (request.constructor as typeof Request)(url, { method, headers, signal, body, duplex: "half" } as RequestInit) as R;
}

const fieldsOf = (headers: Headers): Fields => Array.from(headers, ([name, value]) => [headerName(name), value]);

/** Returns the response headers that Hono's outer middleware has set so far. */
const outerHeadersOf = (hono: HonoContext | undefined): Fields => (hono ? fieldsOf(hono.newResponse(null).headers) : []);

const response = ({ status, headers, body }: Outgoing, statusText?: string): Response =>
  new Response(hasBody(status) ? (body as BodyInit) : null, { status, statusText, headers: new Headers(headers) });

/** Returns the Content-Length, unless the body may have been decoded since, as fetch does. */
const lengthOf = (headers: Fields): number | undefined => (header(headers, "Content-Encoding") ? undefined : declaredLength(headers));

async function bodyOf(request: Request, headers: Fields, limit: number): Promise<Uint8Array> {
  if (request.bodyUsed || request.body?.locked) {
    throw new TypeError("onced: the body was read before idempotent(): validate inside the guarded handler, or pass a request.clone() made earlier (Hono: await cloneRawRequest(c.req))");
  }
  if ((declaredLength(headers) ?? 0) > limit) throw tooLarge(limit);
  const copy = request.clone().body, body = await read(copy, limit + 1).catch(() => undefined);
  if (body && body.length > limit) {
    copy?.cancel().catch(() => undefined);
    throw tooLarge(limit);
  }
  if (!body || (request.body && body.length < (lengthOf(headers) ?? 0))) throw cutBody();
  return body;
}

/** Reads an answer. It is complete at its end or at its Content-Length. */
async function outgoing(answer: Response, run: Run, gone: AbortSignal): Promise<Outgoing> {
  const { status, body: stream } = answer, headers = fieldsOf(answer.headers), length = lengthOf(headers);
  const fetched = Boolean(answer.url) && !("Bun" in globalThis); // Bun's fetch can leave a body compressed
  if (gone.aborted) run.hungUp();
  else gone.addEventListener("abort", () => run.hungUp());
  const body = (await read(stream, length)).subarray(0, length);
  if (body.length === length) stream?.pipeTo(new WritableStream()).catch(() => undefined); // its writer may have more to do
  return { status, headers: wasDecompressed({ status, headers, body }, fetched) ? without(headers, ENCODED_BODY_HEADERS) : headers, body };
}

/** Returns the answer that a thrown value stands for. Any other error is thrown on. */
function answerIn(error: unknown): Response {
  const isResponse = (value: unknown): value is Response => typeof (value as Response | undefined)?.clone === "function" && typeof (value as Response).status === "number";
  if (isResponse(error)) return error.clone();
  const thrown = Object(error) as { digest?: unknown; status?: number; res?: unknown; getResponse?: () => unknown };
  if (typeof thrown.getResponse === "function") { // Hono's HTTPException, whose body Hono still needs
    const answer = isResponse(thrown.res) ? new Response(thrown.res.clone().body, { status: thrown.status, headers: thrown.res.headers }) : thrown.getResponse();
    if (isResponse(answer)) return answer;
  }
  const digest = typeof thrown.digest === "string" ? thrown.digest : "";
  const redirect = /^NEXT_REDIRECT;\w+;([^]*);(30\d);$/.exec(digest), refusal = /^NEXT_NOT_FOUND$|^NEXT_HTTP_ERROR_FALLBACK;(4\d\d)$/.exec(digest);
  if (redirect) return new Response(null, { status: Number(redirect[2]), headers: { Location: redirect[1] } });
  if (refusal) return new Response(null, { status: Number(refusal[1] ?? 404) });
  throw error;
}

/**
 * Calls use with the headers that the handler must see. They are changed in place if the runtime
 * allows it, so that the handler gets the framework's own request.
 */
async function withChanges<R extends Request, T>(request: R, run: Run, use: (request: R) => Promise<T>): Promise<T> {
  const apply = (headers: Headers, changes: Run["changes"]): Headers => {
    changes.forEach((value, name) => (value === undefined ? headers.delete(name) : headers.set(name, value)));
    return headers;
  };
  const before = new Map([...run.changes.keys()].map((name) => [name, request.headers.get(name) ?? undefined]));
  try {
    apply(request.headers, run.changes);
  } catch {
    const copy = new (request.constructor as typeof Request)(request, { headers: apply(new Headers(request.headers), run.changes) });
    run.attach(copy);
    return use(copy as R);
  }
  return use(request).finally(() => apply(request.headers, before));
}
