// The service with the Express middleware: before the body parsers, or after them with the argument "parsed".
import { pipeline } from "node:stream/promises";
import express from "express";
import httpError from "http-errors";
import { idempotent } from "onced/express";
import { client, outerHeaders, rules, run } from "./handler.mjs";

async function handle(request, response) {
  const { body, headers } = request;
  const plan = await run(request, headers, Buffer.isBuffer(body) ? body : request.is("json") ? JSON.stringify(body ?? null) : "");
  if (plan.do === "throw") throw httpError(plan.status);
  response.status(plan.status);
  for (const [name, value] of plan.headers) response.append(name, value);
  if (plan.do === "file") response.sendFile(plan.file, { dotfiles: "allow" });
  else if (plan.stream) await pipeline(plan.stream, response);
  else response.send(plan.body);
  await plan.goOn?.();
}

const handler = (request, response, next) => handle(request, response).catch(next);
const parsers = [express.json(), express.urlencoded({ extended: false }), express.raw({ type: "*/*", limit: "2mb" })];
const guard = idempotent(client, rules((request) => request.get("X-User")));
const refuse = (request, response, next) => (request.get("X-Refuse") ? response.sendStatus(401) : next());
const guarded = process.argv[2] === "parsed" ? [parsers, guard, refuse] : [guard, refuse, parsers];

const shop = express.Router();
shop.all(/^\/bare\//, refuse, parsers, handler);
shop.all([/^\/guarded\//, "/orders/:id/pay"], guarded, handler);
shop.use("/starred", guarded, handler);

express()
  .set("env", "production")
  .use((request, response, next) => {
    response.set(outerHeaders(request.get("Origin")));
    next();
  })
  .use(process.env.PREFIX || "/", shop)
  .use((error, _request, response, next) => (error.mapped ? response.sendStatus(error.mapped) : next(error)))
  .listen(Number(process.env.PORT), "127.0.0.1");
