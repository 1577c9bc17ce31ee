// A payment plugin that reports each outcome as examples/shops/README.md asks.
const { randomUUID } = require("node:crypto");
const { AbstractPaymentProvider, MedusaError, ModuleProvider, Modules } = require("@medusajs/framework/utils");

class CardPayments extends AbstractPaymentProvider {
  static identifier = "card";

  async initiatePayment({ amount, data }) {
    // A provider may know from the start that a card needs 3-D Secure.
    const status = data.card === "tok_3ds" ? "requires_more" : "pending";
    return { id: randomUUID(), status, data: { ...data, amount: Number(amount) } };
  }

  async authorizePayment({ data }) {
    const response = await fetch(this.config.url, { method: "POST", body: JSON.stringify(data) });
    switch (response.status) {
      case 200:
        return { status: "captured", data };
      case 402:
        throw new MedusaError("payment_authorization_error", "card_declined");
      case 428:
        throw new MedusaError("payment_requires_more_error", "authentication_required");
      default:
        throw new Error(`the provider says ${response.status}`);
    }
  }

  async deletePayment({ data }) {
    return { data };
  }
}

exports.default = ModuleProvider(Modules.PAYMENT, { services: [CardPayments] });
