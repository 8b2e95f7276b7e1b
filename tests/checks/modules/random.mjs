// Choices that depend only on a seed.

import { createHash } from "node:crypto";

export class Random {
  #seed;
  #drawn = 0;

  /** @param {number} seed */
  constructor(seed) {
    this.#seed = seed;
  }

  /** @param {number} bound */
  below(bound) {
    return createHash("sha256").update(`${this.#seed} ${this.#drawn++}`).digest().readUInt32BE() % bound;
  }

  /** @param {number} percent */
  chance(percent) {
    return this.below(100) < percent;
  }

  /**
   * @template T
   * @param {T[]} choices
   */
  pick(choices) {
    return choices[this.below(choices.length)];
  }
}
