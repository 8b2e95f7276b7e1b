// Random options of tsconfig.json, spread over files that extend each other.

/** @typedef {import("./random.mjs").Random} Random */
/** @typedef {Record<string, unknown>} Options */

/** Each option that changes esbuild's output, except for those about paths. */
const CHOICES = {
  target: ["es5", "ES6", "es2017", "ES2020", "es2021", "es2022", "ES2023", "ESNext"],
  useDefineForClassFields: [true, false],
  experimentalDecorators: [true, true, false],
  verbatimModuleSyntax: [true, false],
  preserveValueImports: [true, false],
  importsNotUsedAsValues: ["remove", "preserve", "error"],
  strict: [true, false],
  alwaysStrict: [true, false],
  jsx: ["react", "react-jsx", "react-jsxdev", "React-JSX", "preserve", "react-native"],
  jsxFactory: ["h", "library.h"],
  jsxFragmentFactory: ["Fragment", "library.Fragment"],
  jsxImportSource: ["other"],
};

/** @param {Random} random */
function chooseOptions(random) {
  /** @type {Options} */
  const options = {};
  for (const [key, values] of Object.entries(CHOICES)) {
    if (random.chance(key === "experimentalDecorators" ? 50 : 22)) options[key] = random.pick([...values]);
  }
  return options;
}

/**
 * Adds the tsconfig.json of a folder to `files`, and returns the options that result.
 * @param {Random} random
 * @param {Map<string, string>} files
 * @param {string} folder
 * @returns {Options}
 */
export function addTsconfig(random, files, folder) {
  /** @type {Options} */
  const merged = {};
  const bases = [];
  for (const [specifier, file] of [
    [`settings-${folder}`, `node_modules/settings-${folder}/tsconfig.json`],
    ["./config/base", `${folder}/config/base.json`],
  ]) {
    if (!random.chance(40)) continue;
    const compilerOptions = chooseOptions(random);
    files.set(file, JSON.stringify({ compilerOptions }));
    bases.push(specifier);
    Object.assign(merged, compilerOptions);
  }

  const paths = random.pick([{ paths: { "@/*": ["../*"] } }, { baseUrl: "..", paths: { "@/*": ["none/*", "./*"] } }]);
  const compilerOptions = { ...chooseOptions(random), ...paths };
  const config = { extends: bases.length === 1 ? bases[0] : bases, compilerOptions };
  files.set(`${folder}/tsconfig.json`, `// a comment\n${JSON.stringify(config, null, 2)}`);
  return Object.assign(merged, compilerOptions);
}
