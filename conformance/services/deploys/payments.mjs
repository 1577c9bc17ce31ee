// The service of deploys.py with a function of TypeScript. VERSION says how many optional fields it has.
import http from "node:http";
import { NotStarted, onced } from "onced";

const { BANK, NAMESPACE, PORT, VERSION } = process.env, client = onced(undefined, { namespace: NAMESPACE });

const addedFields = ["coupon", "note", "currency"].slice(0, Number(VERSION));

class Order {
  constructor(sent) {
    for (const name of addedFields) this[name] = null;
    Object.assign(this, sent);
  }
}

const pay = (order) => client.once({ key: `order:${order.id}`, operation: "charge", request: order, addedFields, lease: "2s", redriveFor: "1h" }, async ({ effectId }) => {
  const response = await fetch(BANK, { method: "POST", body: JSON.stringify({ id: order.id, effectId }) });
  if (response.status === 503) throw new NotStarted();
  return (await response.json()).receipt;
});

http.createServer(async (request, response) => {
  if (request.method !== "POST") return response.end();
  const order = new Order(JSON.parse(Buffer.concat(await request.toArray())));
  response.end(await pay(order).catch((error) => error.code));
}).listen(Number(PORT), "127.0.0.1");
