// Divides the evaluation of a program into steps, without changing the order in which its modules run.

import { modules } from "./bundle.js";

/**
 * The modules to import one after the other to evaluate the entry, which comes last. The members of a cycle are
 * evaluated with the first of them, and so is each module whose turn comes after one of the members.
 * @param {string} entry
 * @returns {string[]}
 */
export function evaluationOrder(entry) {
  const cycles = findCycles(entry);
  const openCycles = new Set();
  const visited = new Set();
  /** @type {string[]} */
  const order = [];
  let isHeldBack = false;

  const visit = (/** @type {string} */ name) => {
    if (visited.has(name)) return;
    visited.add(name);
    const cycle = cycles.get(name);
    const isFirst = !openCycles.has(cycle);
    const wasHeldBack = isHeldBack;

    openCycles.add(cycle);
    for (const [, target] of modules.get(name)?.imports ?? []) visit(target);
    if (isFirst) openCycles.delete(cycle);

    isHeldBack = wasHeldBack || !isFirst;
    if (!isHeldBack) order.push(name);
  };
  visit(entry);
  return order;
}

/**
 * Tarjan's algorithm. Modules have the same number if they reach each other through `import` and `require`.
 * @param {string} entry
 * @returns {Map<string, number>}
 */
function findCycles(entry) {
  /** @type {Map<string, number>} */
  const cycles = new Map();
  /** @type {Map<string, number>} */
  const positions = new Map();
  /** @type {string[]} */
  const stack = [];

  /** @type {(name: string) => number} */
  const visit = (name) => {
    const known = positions.get(name);
    if (known !== undefined) return cycles.has(name) ? Infinity : known;
    const position = positions.size;
    const height = stack.push(name) - 1;
    positions.set(name, position);

    const { imports = [], requires = [] } = modules.get(name) ?? {};
    let earliest = position;
    for (const [, target] of [...imports, ...requires]) earliest = Math.min(earliest, visit(target));
    if (earliest === position) for (const member of stack.splice(height)) cycles.set(member, position);
    return earliest;
  };
  visit(entry);
  return cycles;
}

/**
 * The steps for a bundle without `standardOrder`, which may depend on them: all that a cycle imports runs before it.
 * @param {string} entry
 * @returns {string[]}
 */
export function cyclesLastOrder(entry) {
  /** @type {string[]} */
  const order = [];
  /**
   * For each visited module, the depth of the outermost unfinished module that it reaches.
   * @type {Map<string, number>}
   */
  const reach = new Map();

  /** @type {(name: string, depth: number) => number} */
  const visit = (name, depth) => {
    const known = reach.get(name);
    if (known !== undefined) return known;
    reach.set(name, depth);
    const imports = modules.get(name)?.imports ?? [];
    const outermost = Math.min(depth, ...imports.map(([, target]) => visit(target, depth + 1)));
    reach.set(name, outermost < depth ? outermost : Infinity);
    if (outermost < depth) return outermost;
    order.push(name);
    return Infinity;
  };
  visit(entry, 0);
  return order;
}
