// The service with the web guard, in Hono.
import { serve } from "@hono/node-server";
import { Hono } from "hono";
import { HTTPException } from "hono/http-exception";
import { outerHeaders, webHandlers } from "./handler.mjs";

const { bare, guarded } = webHandlers({
  throwAnswer(status) {
    throw new HTTPException(status, { message: "refused" });
  },
  after: (work) => work().catch(console.error),
});

const app = new Hono().basePath(process.env.PREFIX || "/");
app.use(async (c, next) => {
  await next();
  for (const [name, value] of Object.entries(outerHeaders(c.req.header("Origin")))) c.header(name, value);
});
app.all("/bare/*", (c) => bare(c.req.raw));
for (const path of ["/guarded/*", "/starred/*", "/orders/:id/pay"]) app.all(path, (c) => guarded(c.req.raw, c));
serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env.PORT) });
