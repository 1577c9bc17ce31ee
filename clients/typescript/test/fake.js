// Serves the cluster of "onced/oncedtest" over HTTP, with POST /advance?by=25h, to compare
// it with the real state machine (clients/fakes.py).
import http from "node:http";
import { Cluster } from "../dist/oncedtest.js";

const cluster = new Cluster();
const server = http.createServer(async (request, response) => {
  let body = "";
  for await (const part of request) body += part;
  const url = new URL(request.url, "http://fake");
  if (url.pathname === "/advance") {
    cluster.advance(url.searchParams.get("by"));
    return response.end();
  }
  const [status, told] = await cluster.answer(request.method, url.pathname, JSON.parse(body || "{}"), Number(request.headers["onced-digest-version"] ?? 0));
  response.writeHead(status).end(JSON.stringify(told));
});
server.listen(0, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}`));
