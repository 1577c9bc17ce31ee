// A Medusa shop with one product, and a payment plugin that charges at the mock provider.
// Usage: node shop.cjs DIRECTORY PORT DATABASE_URL PROVIDER_URL
const { execFileSync } = require("node:child_process");
const fs = require("node:fs");
const path = require("node:path");

const [directory, port, databaseUrl, provider] = process.argv.slice(2);

function createProject() {
  const plugin = { resolve: path.join(__dirname, "plugin.cjs"), id: "mock", options: { url: provider } };
  const config = {
    projectConfig: { databaseUrl, http: { jwtSecret: "test", cookieSecret: "test" } },
    admin: { disable: true },
    modules: [{ resolve: "@medusajs/medusa/payment", options: { providers: [plugin] } }],
  };
  fs.writeFileSync("medusa-config.js", `module.exports = require("@medusajs/framework/utils").defineConfig(${JSON.stringify(config)});`);
  fs.writeFileSync("package.json", "{}");
  fs.symlinkSync(process.env.NODE_PATH, "node_modules");

  // With the variable alone, Medusa still starts the process that sends telemetry.
  fs.mkdirSync("medusa");
  fs.writeFileSync("medusa/config.json", JSON.stringify({ telemetry: { enabled: false } }));

  const migrate = `require("@medusajs/medusa/commands/db/migrate").default(
    { directory: process.cwd(), executeAllLinks: true, skipScripts: true, skipSearch: true })`;
  execFileSync(process.execPath, ["-e", migrate], { stdio: "inherit" });
}

async function populate() {
  const { container } = require("@medusajs/framework");
  const flows = require("@medusajs/medusa/core-flows");
  const run = (workflow, input) => workflow(container).run({ input });
  const [channel] = await container.resolve("sales_channel").listSalesChannels();

  await run(flows.createRegionsWorkflow, {
    regions: [{ name: "Europe", currency_code: "eur", countries: ["at"], payment_providers: ["pp_card_mock"] }],
  });
  const variant = { title: "PDF", options: { format: "PDF" }, manage_inventory: false, prices: [{ currency_code: "eur", amount: 1000 }] };
  await run(flows.createProductsWorkflow, {
    products: [{
      title: "book",
      status: "published",
      options: [{ title: "format", values: ["PDF"] }],
      variants: [variant],
      sales_channels: [{ id: channel.id }],
    }],
  });
}

async function main() {
  Object.assign(process.env, { MEDUSA_DISABLE_TELEMETRY: "true", XDG_CONFIG_HOME: directory, LOG_LEVEL: "warn" });
  process.chdir(directory);
  const isNew = !fs.existsSync("medusa-config.js");
  if (isNew) createProject();

  await require("@medusajs/medusa/commands/start").default({ directory, host: "127.0.0.1", port: Number(port) });
  if (isNew) await populate();
  console.log("the shop is open");
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
