// Makes the charges in $CHARGES at $API with Stripe's SDK, and prints the id or error code of each.
import Stripe from "stripe";

const { hostname: host, port } = new URL(process.env.API);
const stripe = new Stripe("sk_test_mock", { host, port, protocol: "http", maxNetworkRetries: 6, telemetry: false });
const results = await Promise.all(process.env.CHARGES.split(" ").map(async (description) => [
  description,
  await stripe.charges.create({ amount: 1000, currency: "eur", description }).then((charge) => charge.id ?? null, (error) => error.code ?? error.message),
]));
// The SDK does not read the answers that it retries, and their connections would keep Node running.
process.stdout.write(`${JSON.stringify(Object.fromEntries(results))}\n`, () => process.exit());
