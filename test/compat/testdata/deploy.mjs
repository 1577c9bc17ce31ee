// A program of 0.3.0, before and after a deploy that renames a function and adds a field.
// 0.3.0 ignores addedFields. Later versions need it, because null is a value.
import { Conflict, onced } from "onced";

const client = onced();
const key = `${process.env.RUN}:7001`;

class Order {
  amount = 10;
  coupon = null;
}

function work() {
  console.log("ran");
  return 10;
}

const pay = (request) => client.once({ key, operation: "pay", formerOperations: ["charge"], addedFields: ["coupon"], request }, work);

if (process.env.DEPLOY === "before") {
  console.log(await client.once({ key, operation: "charge", request: { amount: 10 } }, work));
} else {
  console.log(await pay(new Order()));
  const other = Object.assign(new Order(), { coupon: "spring" });
  console.log(await pay(other).catch((e) => (e instanceof Conflict ? "conflict" : e)));
}
