// Reserves, commits and replays with the types that openapi-typescript has generated.
import createClient from "openapi-fetch";
import type { paths } from "./generated.js";

const client = createClient<paths>({ baseUrl: process.env.ONCED_ENDPOINTS?.split(",")[0] });
const params = { path: { ns: "default" } };
const key = process.env.KEY;

const { data, error } = await client.POST("/v1/namespaces/{ns}/reserve", { params, body: { key, request: { amount: 1250 } } });
if (!data) throw new Error(error.code);
if (data.outcome === "reserved" && data.token) {
  console.log("ran");
  const body = { key, token: data.token, response: { state: "charged" } };
  const settled = await client.POST("/v1/namespaces/{ns}/commit", { params, body });
  console.log(settled.data?.outcome);
} else {
  console.log(data.outcome, (data.record.response as { state: string }).state);
}
