import { equal, suite } from "./harness.js";

// The engine does not count references to these, because they are in the snapshot.
const onlyText = ["a".repeat(3), "b"].join("");
const onlyShape = { unusualName: 1 };
const holder = new Map();

export default suite({
  "a value of the snapshot is not changed through a copy"() {
    const twin = { unusualName: 2 };
    twin.added = `${onlyText}c`;
    equal([onlyShape, twin, onlyText], [{ unusualName: 1 }, { unusualName: 2, added: "aaabc" }, "aaab"]);
  },

  "the collector frees new cycles, and keeps those that the snapshot refers to"() {
    const makeCycle = (bytes) => {
      const cycle = { buffer: new ArrayBuffer(bytes) };
      cycle.self = cycle;
      return cycle;
    };
    holder.set("kept", makeCycle(7));
    const dropped = new WeakRef(makeCycle(1));
    // Together they are larger than the memory of a function.
    for (let count = 0; count < 300; count += 1) makeCycle(1 << 20);
    equal([holder.get("kept").self.buffer.byteLength, dropped.deref() === undefined], [7, true]);
  },
});
