// A Vendure shop with one product, one coupon, and payment methods that charge at the mock provider.
// Usage: node vendure.cjs PORT DATABASE_URL PROVIDER_URL
process.env.VENDURE_DISABLE_TELEMETRY = "true";
const vendure = require("@vendure/core");

const [port, database, provider] = process.argv.slice(2);
const languageCode = vendure.LanguageCode.en;

const handler = new vendure.PaymentMethodHandler({
  code: "provider",
  description: [],
  args: {},
  async createPayment(_ctx, order, amount, _args, metadata) {
    const body = JSON.stringify({ reference: order.code, card: metadata.card, amount });
    const response = await fetch(provider, { method: "POST", body });
    const paid = metadata.card === "tok_settled_later" ? "Authorized" : "Settled";
    const state = { 200: paid, 402: "Declined" }[response.status] ?? "Error";
    return { amount, state, transactionId: await response.text() };
  },
  settlePayment: () => ({ success: true }),
});

const nobody = new vendure.PaymentMethodEligibilityChecker({ code: "nobody", description: [], args: {}, check: () => false });

async function populate(app) {
  const operation = (code, args = {}) => ({ code, arguments: Object.entries(args).map(([name, value]) => ({ name, value })) });
  const named = (name) => [{ languageCode, name, slug: name, description: "" }];
  await app.get(vendure.Populator).populateInitialData({
    defaultLanguage: languageCode,
    defaultZone: "Europe",
    countries: [{ name: "Austria", code: "AT", zone: "Europe" }],
    taxRates: [{ name: "No tax", percentage: 0 }],
    shippingMethods: [{ name: "Post", price: 0 }],
    paymentMethods: ["card", "wallet"].map((name) => ({ name, handler: operation(handler.code) })),
    collections: [],
  });
  const user = await app.get(vendure.TransactionalConnection).rawConnection.getRepository(vendure.User).findOneOrFail({
    where: { identifier: "superadmin" },
    relations: { roles: { channels: true } },
  });
  const ctx = await app.get(vendure.RequestContextService).create({ apiType: "admin", user });
  await app.get(vendure.PaymentMethodService).create(ctx, {
    code: "invoice",
    enabled: true,
    handler: operation(handler.code),
    checker: operation(nobody.code),
    translations: named("invoice"),
  });
  const product = await app.get(vendure.ProductService).create(ctx, { translations: named("book") });
  await app.get(vendure.ProductVariantService).create(ctx, [
    { productId: product.id, sku: "book", price: 1000, trackInventory: "FALSE", translations: named("book") },
  ]);
  await app.get(vendure.PromotionService).createPromotion(ctx, {
    enabled: true,
    couponCode: "HALF",
    conditions: [],
    actions: [operation("order_percentage_discount", { discount: "50" })],
    translations: named("half"),
  });
}

async function main() {
  const app = await vendure.bootstrap({
    apiOptions: { hostname: "127.0.0.1", port: Number(port) },
    // Without a cache, a session expires when the test changes its row.
    authOptions: { tokenMethod: "bearer", requireVerification: false, sessionCacheStrategy: new vendure.NoopSessionCacheStrategy() },
    dbConnectionOptions: { type: "postgres", url: database, synchronize: true },
    paymentOptions: { paymentMethodHandlers: [handler], paymentMethodEligibilityCheckers: [nobody] },
  });
  const products = app.get(vendure.TransactionalConnection).rawConnection.getRepository(vendure.Product);
  if ((await products.count()) === 0) {
    await populate(app);
  }
  console.log("the shop is open");
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
