// Code whose result depends on tsconfig.json. It reports through `see(label, read)`.

/** @typedef {import("./random.mjs").Random} Random */
/** @typedef {import("./tsconfig.mjs").Options} Options */

/** `D` stands for a decorator, if any. */
const MEMBERS = [
  "D plain = step('plain');",
  "D unset!: string;",
  "D optional?: string;",
  "D declare declared: string;",
  "D abstract missing: string;",
  "D intercepted = step('intercepted');",
  "D taxed = this.options?.tax;",
  "D 'quoted-name' = step('quoted');",
  "D [constant] = step('constant');",
  "D [unsetConstant]: string;",
  "[step('key')] = step('computed');",
  "[step('unset key')]: string;",
  "D captured = [shadowed, local, { shadowed }];",
  "D arrow = () => this.plain;",
  "#hidden = step('hidden'); get revealed() { return this.#hidden; }",
  "D accessor stored = step('stored');",
  "D static counter = step('counter');",
  "D static absent: number;",
  "D static inherited = step('inherited');",
  "static self = typeof this.counter;",
  "static { step('block'); }",
  "D method(D first: number, D second?: string) {}",
  "D static create(D first: number) {}",
  "D get computed() { return 1; }",
];

const CONSTRUCTORS = [
  "",
  "constructor(D private options: { tax: number }) { super(); step('body'); }",
  "constructor(D readonly options: object, D public shadowed = 'parameter') { step('first'); super(); }",
  `constructor(options: object);
   constructor(options: object, shadowed = 'parameter') {
     super();
     let local = 'inner';
     ({ local } = { local: 'assigned' });
     step(JSON.stringify({ shadowed, local }));
   }`,
];

/**
 * @param {Random} random
 * @param {Options} options
 */
export function classes(random, options) {
  const hasDecorators = options.experimentalDecorators === true;
  const members = [];
  for (const member of [...MEMBERS, random.pick(CONSTRUCTORS)]) {
    const isChosen = member.startsWith("constructor") || random.chance(35);
    if (isChosen && (hasDecorators || !member.includes("accessor"))) {
      members.splice(random.below(members.length + 1), 0, member);
    }
  }

  // With private members and a class decorator, only esbuild moves defined fields behind parameter properties.
  const hasPrivate = members.some((member) => member.includes("#") || member.includes("accessor"));
  const classDecorator = hasPrivate && members.some((member) => member.includes("taxed")) ? "" : "D ";
  let count = 0;
  const decorate = () => (hasDecorators && random.chance(40) ? `@mark(${count++}) ` : "");
  return `{
  const steps = [], constant = "named", unsetConstant = "unnamed", shadowed = "outer", local = "outer";
  const step = (name) => (steps.push(name), name);
  const mark = (id) => (target, key, detail) => void step([id, typeof target, key, typeof detail].join());
  class Base {
    constructor() { Object.assign(this, { unset: "base", optional: "base", declared: "base", missing: "base" }); }
    set intercepted(value) { step("setter"); }
    static set inherited(value) { step("static setter"); }
  }
  ${classDecorator}abstract class Derived extends Base {
    ${members.join("\n    ")}
  }
  see("instance", () => new Derived({ tax: 5 }));
  see("class", () => ({ ...Derived }));
  see("steps", () => steps);
}`.replaceAll(/\bD /g, decorate);
}

export const ENUMS = `
enum Level { Low = 1, High = Low << 2, Next, Name = "name" }
const enum Inlined { One = 1, Two }
namespace Space { export const level = Level.Next; export namespace Inner { export const two = Inlined.Two; } }
see("enums", () => [Level, Space]);`;

export const STRICTNESS = `see("strict", () => (function () { return this === undefined; })());`;

/**
 * Adds packages whose elements show which function has made them.
 * @param {Map<string, string>} files
 */
export function addJsxLibraries(files) {
  for (const name of ["react", "other"]) {
    const classic = (/** @type {string} */ factory) =>
      `exports.${factory} = (type, props, ...children) => ["${name}.${factory}", type, props, children];`;
    const automatic = `exports.Fragment = "${name} automatic fragment";
      exports.jsx = exports.jsxs = exports.jsxDEV = (type, props, key) => ["${name} automatic", type, props, key];`;
    const index = `${classic("createElement")} ${classic("h")} exports.Fragment = "${name} fragment";`;
    files.set(`node_modules/${name}/index.js`, index);
    files.set(`node_modules/${name}/jsx-runtime.js`, automatic);
    files.set(`node_modules/${name}/jsx-dev-runtime.js`, automatic);
  }
}

/**
 * Returns the first lines of a file with JSX, and its code.
 * @param {Random} random
 * @param {Options} options
 */
export function jsx(random, options) {
  const mode = String(options.jsx).toLowerCase();
  const pragmas = ["", "", "/** @jsxRuntime automatic */", "/** @jsxRuntime classic @jsx h @jsxFrag Fragment */"];
  pragmas.push(mode.startsWith("react-jsx") ? "/** @jsxImportSource other */" : "/** @jsx h */");
  // Unless `jsx` says otherwise, `jsxImportSource` selects the automatic runtime, as in tsc and unlike in esbuild.
  const isAmbiguous = options.jsxImportSource && mode !== "react" && !mode.startsWith("react-jsx");
  const head = `${random.pick(isAmbiguous ? pragmas.slice(2) : pragmas)}
import * as React from "react";
import * as library from "other";
import { h, Fragment } from "other";`;
  return [head, `see("jsx", () => <p key="k" id="a" {...{ more: 1 }}>one &amp; <>{2}</>\n  three</p>);`];
}
