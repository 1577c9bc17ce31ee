// One step of a storefront with Medusa's own SDK. It knows nothing of the gateway.
// Usage: node storefront.cjs URL PUBLISHABLE_KEY createCart | addBook CART | chooseCard CART CARD | complete CART
const { default: Medusa, FetchError } = require("@medusajs/js-sdk");

const [baseUrl, publishableKey, step, ...args] = process.argv.slice(2);
const { store } = new Medusa({ baseUrl, publishableKey });

const steps = {
  async createCart() {
    const { regions } = await store.region.list();
    const { cart } = await store.cart.create({ region_id: regions[0].id, email: "guest@shop.example" });
    await steps.addBook(cart.id);
    return cart.id;
  },

  async addBook(id) {
    const { products } = await store.product.list();
    await store.cart.createLineItem(id, { variant_id: products[0].variants[0].id, quantity: 1 });
  },

  async chooseCard(id, card) {
    const { cart } = await store.cart.retrieve(id);
    await store.payment.initiatePaymentSession(cart, { provider_id: "pp_card_mock", data: { reference: id, card } });
  },

  async complete(id) {
    try {
      const result = await store.cart.complete(id);
      return result.type === "order" ? result.order.id : `${result.error.type}: ${result.error.message}`;
    } catch (error) {
      if (error instanceof FetchError) return `status ${error.status}: ${error.message}`;
      throw error;
    }
  },
};

steps[step](...args).then((result) => process.stdout.write(result ?? ""));
