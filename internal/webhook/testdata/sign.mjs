// Prints signed deliveries. Run it with sign.sh.
import { Buffer } from "node:buffer";
import { execFileSync } from "node:child_process";
import { stdout } from "node:process";
import { sign } from "@octokit/webhooks-methods";
import "@shopify/shopify-api/adapters/node";
import { createSHA256HMAC } from "@shopify/shopify-api/runtime";
import standard from "standardwebhooks";
import Stripe from "stripe";
import svix from "svix";

const at = 1790000000;
const slack = `import sys
from slack_sdk.signature import SignatureVerifier
print(SignatureVerifier(sys.argv[1]).generate_signature(timestamp=sys.argv[2], body=sys.stdin.buffer.read()), end="")`;
const all = [];
for (const [key, body] of [
  ["made up for a test", '{"id":"evt_1","event_id":"Ev1"}'],
  ["made up, with padding?>", '{\r\n  "id": "evt_2",\n  "event_id": "Ev2", "text": "Zoë 支払い 💶 \\u00e9\\/"\n}\n'],
]) {
  const secret = "whsec_" + Buffer.from(key).toString("base64");
  const add = (by, sender, headers) => all.push({ by, preset: sender + "-webhook", secret, at, headers, body });
  add("stripe", "stripe", { "Stripe-Signature": Stripe.webhooks.generateTestHeaderString({ payload: body, secret, timestamp: at }) });
  add("@octokit/webhooks-methods", "github", { "X-Hub-Signature-256": await sign(secret, body) });
  for (const header of ["X-Shopify-Hmac-Sha256", "shopify-hmac-sha256"]) {
    add("@shopify/shopify-api", "shopify", { [header]: await createSHA256HMAC(secret, body) });
  }
  add("slack_sdk", "slack", {
    "X-Slack-Request-Timestamp": `${at}`,
    "X-Slack-Signature": execFileSync("python3", ["-c", slack, secret, `${at}`], { input: body, encoding: "utf8" }),
  });
  for (const [by, library, prefix] of [["standardwebhooks", standard, "webhook"], ["svix", svix, "svix"]]) {
    add(by, "standard", {
      [prefix + "-id"]: "msg_1",
      [prefix + "-timestamp"]: `${at}`,
      [prefix + "-signature"]: new library.Webhook(secret).sign("msg_1", new Date(at * 1000), body),
    });
  }
}
stdout.write("[\n" + all.map((d) => JSON.stringify(d)).join(",\n") + "\n]\n");
