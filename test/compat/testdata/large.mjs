// A program of 0.9.0 whose results have these sizes as JSON. It prints "ran" for each effect, and what each call gave.
import { NotReplayable, onced } from "onced";

const client = onced();

for (const size of [900_000, 1 << 20, (1 << 20) + 2]) {
  const report = "x ".repeat(size / 2 - 1);
  try {
    const result = await client.once({ key: `${process.env.RUN}:${size}`, operation: "report" }, () => {
      console.log("ran");
      return report;
    });
    console.log(`${size} ${result === report ? "whole" : "altered"}`);
  } catch (e) {
    if (!(e instanceof NotReplayable)) throw e;
    console.log(`${size} not replayable`);
  }
}
