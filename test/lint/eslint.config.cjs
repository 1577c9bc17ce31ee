// CommonJS, so that NODE_PATH finds the packages where scripts/install/tools.sh put them.
const js = require("@eslint/js");
const globals = require("globals");
const typescript = require("typescript-eslint");

const unused = ["error", { argsIgnorePattern: "^_", ignoreRestSiblings: true }];
const typed = ["**/*.{ts,tsx,mts,cts}"];

module.exports = [
  js.configs.recommended,
  { languageOptions: { globals: { ...globals.node, ...globals.browser } }, rules: { "no-unused-vars": unused } },
  ...typescript.configs.recommended.map((config) => ({ ...config, files: typed })),
  { files: typed, rules: { "@typescript-eslint/no-unused-vars": unused } },
];
