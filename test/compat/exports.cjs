// Lists what the released TypeScript package exported and today's does not: names,
// members, arguments and their options.
// Usage: node exports.cjs RELEASED_PACKAGE TODAYS_PACKAGE
const path = require("node:path");
const ts = require("typescript");

/**
 * @param {string} folder
 * @returns {Set<string>}
 */
function surface(folder) {
  const options = { strict: true, types: [], target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.ES2022, moduleResolution: ts.ModuleResolutionKind.Bundler };
  const entries = Object.keys(require(path.resolve(folder, "package.json")).exports)
    .map((name) => path.join("onced", name))
    .map((name) => [name, ts.resolveModuleName(name, path.resolve(folder, "user.ts"), options, ts.sys).resolvedModule?.resolvedFileName])
    .filter(([, file]) => file?.endsWith("ts"));
  const program = ts.createProgram(entries.map(([, file]) => file), options);
  const checker = program.getTypeChecker();
  const names = new Set();

  /** @param {ts.Declaration} d */
  const isPublic = (d) =>
    !program.isSourceFileDefaultLibrary(d.getSourceFile()) && !(ts.getCombinedModifierFlags(d) & ts.ModifierFlags.Private) && !(d.name && ts.isPrivateIdentifier(d.name)) &&
    !d.getFullText().includes("For the other parts of this package.");

  /**
   * @param {string} at
   * @param {ts.Type} type
   * @param {number} depth
   */
  function add(at, type, depth) {
    names.add(at.replace(/(__@\w+)@\d+/g, "$1")); // the compiler numbers symbols anew for each program
    if (type.isUnion()) return type.types.forEach((part) => add(at, part, depth));
    if (depth === 0) return;
    for (const member of type.getProperties()) {
      if (member.declarations?.some(isPublic)) add(`${at}.${member.name}`, checker.getTypeOfSymbol(member), depth - 1);
    }
    for (const signature of [...type.getCallSignatures(), ...type.getConstructSignatures()]) {
      signature.parameters.forEach((p, i) => add(`${at}(argument ${i + 1})`, checker.getTypeOfSymbol(p), depth - 1));
    }
  }

  for (const [entry, file] of entries) {
    for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)))) {
      const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
      if (symbol.flags & ts.SymbolFlags.Value) add(`${entry}: ${exported.name}`, checker.getTypeOfSymbol(symbol), 2);
      if (symbol.flags & ts.SymbolFlags.Type) add(`${entry}: type ${exported.name}`, checker.getDeclaredTypeOfSymbol(symbol), 3);
    }
  }
  return names;
}

const [was, now] = process.argv.slice(2).map(surface);
const gone = [...was].filter((name) => !now.has(name));
for (const name of gone) console.log(`gone: ${name}`);
console.log(`${was.size} names compared`);
process.exitCode = gone.length > 0 || was.size === 0 ? 1 : 0;
