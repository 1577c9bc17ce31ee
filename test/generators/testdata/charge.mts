// Releases the first attempt, commits the second and then replays, with the types that openapi-typescript has generated.
import createClient from "openapi-fetch";
import type { paths } from "./generated.js";

const client = createClient<paths>({ baseUrl: process.env.ONCED_ENDPOINTS?.split(",")[0] });
const params = { path: { ns: "default" } };
const key = process.env.KEY;

const { data, error } = await client.POST("/v1/namespaces/{ns}/reserve", { params, body: { key, lease: "90s", request: { amount: 1250 } } });
if (!data) throw new Error(error.code);
if (data.outcome === "reserved" && data.token) {
  console.log("reserved for", data.leaseRemaining);
  const held = { key, token: data.token };
  const settled = data.attempt === 1
    ? await client.POST("/v1/namespaces/{ns}/release", { params, body: held })
    : await client.POST("/v1/namespaces/{ns}/commit", { params, body: { ...held, response: { state: "charged" } } });
  console.log(settled.data?.outcome);
} else {
  console.log(data.outcome, (data.record.response as { state: string }).state);
}
