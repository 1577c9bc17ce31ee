// The benchmark's Express service: POST /orders returns its body, behind onced's guard or a Redis middleware.
import { createHash } from "node:crypto";
import { createRequire } from "node:module";

const { idempotent } = await import(`${process.env.CLIENT_TREE}/clients/typescript/dist/express.js`);
const { onced } = await import(`${process.env.CLIENT_TREE}/clients/typescript/dist/index.js`);

/** @type {{guard: "onced" | "redis", redis: string, port: number}} */
const job = JSON.parse(process.argv[2]);
const load = createRequire(import.meta.url), express = load("express");

/**
 * What teams write themselves: SET NX, compare the body, and store the response before it is sent.
 * @returns {Promise<import("express").RequestHandler>}
 */
async function byRedis() {
  const redis = await load("@redis/client").createClient({ url: `redis://${job.redis}` }).connect();
  return async (request, response, next) => {
    const key = request.get("Idempotency-Key"), digest = createHash("sha256").update(JSON.stringify(request.body)).digest("hex");
    if (!(await redis.set(key, JSON.stringify({ digest }), { NX: true, PX: 40_000 }))) {
      const first = JSON.parse(await redis.get(key));
      if (first.digest !== digest) return response.sendStatus(422);
      if (!first.status) return response.sendStatus(409);
      return response.status(first.status).set("Idempotent-Replayed", "true").json(first.body);
    }
    const json = response.json.bind(response);
    response.json = (body) => {
      redis.set(key, JSON.stringify({ digest, status: response.statusCode, body }), { PX: 86_400_000 }).then(() => json(body), next);
      return response;
    };
    next();
  };
}

const parser = express.json({ strict: false, limit: "1mb" });
const middleware = job.guard === "redis" ? [parser, await byRedis()] : [idempotent(onced(), { caller: "none" }), parser];
const server = express().post("/orders", middleware, (request, response) => response.json(request.body)).listen(job.port, "127.0.0.1");
// Connections are idle during the turns of other systems, and a call on one that is just closing fails.
server.keepAliveTimeout = 3_600_000;
