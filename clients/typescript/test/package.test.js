// The package as npm packs it: from its own folder, and from the root, as for a Git URL.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import test from "node:test";
import { fileURLToPath } from "node:url";
import * as imported from "../dist/index.js";
import { Cluster } from "../dist/oncedtest.js";
import { requireModule, newKey, throwing } from "./support.js";

for (const folder of ["..", "../../.."]) {
  test(`packed from ${folder}, it has a licence, types, and every entry for require and import`, (t) => {
    const cwd = mkdtempSync(`${tmpdir()}/onced-`), run = (command, ...args) => execFileSync(command, args, { cwd, encoding: "utf8" }).trim();
    t.after(() => rmSync(cwd, { recursive: true }));
    mkdirSync(`${cwd}/node_modules/onced`, { recursive: true });
    const archive = run("npm", "pack", "--offline", "--silent", "--cache", "cache", fileURLToPath(new URL(folder, import.meta.url)));
    run("tar", "xzf", archive, "-C", "node_modules/onced", "--strip-components", "1");
    assert.deepEqual(readFileSync(`${cwd}/node_modules/onced/LICENSE`), readFileSync(new URL("../../../LICENSE", import.meta.url)));
    const { version, dependencies } = requireModule(`${cwd}/node_modules/onced/package.json`);
    assert.deepEqual([version, dependencies], [requireModule("../package.json").version, undefined]);
    run(process.execPath, "-e", `for (const name of ["onced", "onced/web", "onced/express", "onced/oncedtest"]) {
      assert.ok(!util.types.isModuleNamespaceObject(require(name)) && fs.existsSync(require.resolve(name).replace(/js$/, "d.ts")));
      import(name).then((module) => assert.deepStrictEqual(Object.keys(module), Object.keys(require(name)).sort()));
    }`);
  });
}

test("require and import recognise each other's errors", async () => {
  const required = requireModule("../dist/cjs/index.js");
  class Declined extends required.Failed {}
  const kinds = (error) => Object.keys(imported).filter((name) => /^[A-Z]/.test(name) && error instanceof imported[name]);
  assert.deepEqual([new required.Conflict("x"), new Declined(), new Error(), null].map(kinds), [["Conflict", "OncedError", "Refused"], ["Failed", "OncedError"], [], []]);
  assert.deepEqual([new Declined() instanceof Declined, new required.Failed() instanceof Declined], [true, false]);
  await assert.rejects(new Cluster().client().once({ key: newKey() }, throwing(new required.NotStarted())), imported.NotStarted);
  await assert.rejects(new (requireModule("../dist/cjs/oncedtest.js").Cluster)().client().once({ key: newKey() }, throwing(new imported.Failed())), required.Failed);
});
