// An Express service that places each order once.
//
// While `onced dev` runs, copy this file to a folder beside the clone, and there:
//
//   npm install express ../onced/clients/typescript
//   onced ns set shop-express
//   node orders.mjs
//
// Send this twice. Both responses are {"order":1,...}, and GET /placed returns 1:
//
//   curl http://127.0.0.1:8080/orders -H 'Authorization: Bearer alice-secret' \
//     -H 'Idempotency-Key: express-0001' -H 'Content-Type: application/json' -d '{"amount":10}'

import express from "express";
import { onced } from "onced";
import { idempotent } from "onced/express";

const users = new Map([["Bearer alice-secret", "user-1"], ["Bearer bob-secret", "user-2"]]); // in place of your authentication
const orders = [];

const client = onced(undefined, { namespace: "shop-express" }); // ONCED_ENDPOINTS, or http://127.0.0.1:4747
const app = express();

function authenticate(req, res, next) {
  req.userId = users.get(req.get("Authorization"));
  if (req.userId) next();
  else res.sendStatus(401);
}

// Authentication comes before the guard, because a replay skips what follows it. The body parser comes after it.
app.post("/orders", authenticate, idempotent(client, { caller: (req) => req.userId }), express.json(), (req, res) => {
  if (!Number.isInteger(req.body?.amount)) return res.status(400).json({ error: "amount must be an integer" });
  orders.push(req.body);
  res.status(201).json({ order: orders.length, amount: req.body.amount });
});

app.get("/placed", (_req, res) => res.json(orders.length));

const server = app.listen(Number(process.env.PORT ?? 8080), "127.0.0.1");

// idle waits until the last outcomes are recorded.
process.once("SIGTERM", () => server.close(() => client.idle()));
