import { onced } from "onced";
import "onced/express";
import "onced/oncedtest";
import "onced/web";

function charge() {
  console.log("ran");
  return "charged";
}

console.log(await onced().once({ key: process.env.KEY }, charge));
