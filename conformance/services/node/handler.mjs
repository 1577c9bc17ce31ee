// What the Node services have in common: their settings, and the part of the handler that needs no framework.
import { createReadStream } from "node:fs";
import { Readable } from "node:stream";
import { Failed, NotStarted, onced } from "onced";
import * as web from "onced/web";

export const client = onced(undefined, { namespace: process.env.NAMESPACE });

export function rules(userHeader) {
  const caller = (request) => {
    const user = userHeader(request);
    if (user === "raise") throw new Error("the session has expired");
    return user === "object" ? { id: 7 } : user;
  };
  const { CALLER, REDRIVE_FOR, KEY_REQUIRED, KEY_HEADER, ON_OMITTED, KEEP_SENT_KEY, METHODS } = process.env;
  return {
    caller: CALLER === "user" ? caller : "none", methods: (METHODS || "POST PUT DELETE").split(" "), redriveFor: REDRIVE_FOR || undefined,
    keyRequired: KEY_REQUIRED !== "false", keyHeader: KEY_HEADER || undefined, onOmitted: ON_OMITTED || undefined,
    keepSentKey: KEEP_SENT_KEY ? KEEP_SENT_KEY !== "false" : undefined,
  };
}

export const outerHeaders = (origin) => ({ "X-Frame-Options": "DENY", ...(origin && { "Access-Control-Allow-Origin": origin }) });

const tell = async (path, report) => (await fetch(process.env.RUNNER + path, { method: "POST", body: JSON.stringify(report) })).json();
const notStarted = () => Promise.reject(new NotStarted());

/** Calls Stripe's SDK, for which the runner fails with the status. */
async function callSdk(status) {
  const { default: Stripe } = await import(/* webpackIgnore: true */ "stripe"), { hostname, port } = new URL(process.env.RUNNER);
  await new Stripe("sk_test_1", { host: hostname, port, protocol: "http", maxNetworkRetries: 0 }).customers.retrieve(String(status));
}

function attemptOf(request) {
  try {
    return web.attemptOf(request);
  } catch {
    return undefined; // the request is not guarded, or this version of the client cannot tell
  }
}

/** Reports a run to the runner, and throws if that is what the runner asks for. */
export async function run(request, headers, sent) {
  const attempt = attemptOf(request);
  const plan = await tell("/run", { headers, body: Buffer.from(sent).toString("base64"), attempt: attempt?.number, effectId: attempt?.effectId });
  if (plan.do === "raise") throw new Error("the handler broke");
  if (plan.do === "sdk-error") await callSdk(plan.status);
  if (plan.do === "mapped-error") throw Object.assign(new Error("another service refused"), { mapped: plan.status });
  if (plan.do === "failed") throw new Failed("declined", { error: "declined" });
  if (plan.do === "not-started") await notStarted();
  if (plan.do === "caught") await notStarted().catch(() => {});
  if (plan.do === "nested") await client.once({ key: `nested-${headers["x-trial"]}`, operation: "nested", request: {} }, notStarted);
  const body = Buffer.from(plan.body, "base64");
  async function* parts() {
    yield body.subarray(0, 5);
    if (plan.do === "raise-midway") throw new Error("the stream broke");
    yield body.subarray(5);
  }
  async function goOn() {
    if (plan.do === "after") await tell("/after", { headers });
    throw new Error("the work after the answer broke");
  }
  return {
    ...plan, body,
    stream: ["stream", "raise-midway"].includes(plan.do) ? Readable.from(parts()) : undefined,
    goOn: ["after", "raise-after"].includes(plan.do) ? goOn : undefined,
  };
}

/** Returns the handler for a framework with Request and Response, bare and guarded. */
export function webHandlers({ throwAnswer, after }) {
  async function bare(request) {
    if (request.headers.has("X-Refuse")) return new Response("refused", { status: 401 });
    const plan = await run(request, Object.fromEntries(request.headers), await request.arrayBuffer());
    if (plan.do === "throw") throwAnswer(plan.status);
    if (plan.goOn) after(plan.goOn);
    const stream = plan.do === "file" ? createReadStream(plan.file) : plan.stream;
    return new Response(stream ? Readable.toWeb(stream) : plan.status === 204 ? null : plan.body, { status: plan.status, headers: plan.headers });
  }
  return { bare, guarded: web.idempotent(client, rules((request) => request.headers.get("X-User")), bare) };
}
