import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import { equal, fails, suite } from "./harness.js";

const storage = new AsyncLocalStorage();
const read = () => storage.getStore();

export default suite({
  async "concurrent tasks keep their stores, whichever task settles a promise"() {
    const shared = Promise.withResolvers();
    async function* generate() {
      await shared.promise;
      yield read();
    }
    const task = async () => {
      const later = [shared.promise.then(read), Promise.reject().catch(read), Array.fromAsync(generate())];
      await shared.promise;
      return [
        read(),
        // biome-ignore lint/suspicious/noThenProperty: query builders start their work in `then`.
        await Object({ then: (resolve) => resolve(read()) }),
        await new Promise((resolve) => setTimeout(() => resolve(read()))),
        await new Promise((resolve) => queueMicrotask(() => resolve(read()))),
        ...(await Promise.all(later)),
      ].join("");
    };
    const results = Promise.all([storage.run("a", task), storage.run("b", task), task()]);
    storage.run("c", shared.resolve);
    equal(await results, ["aaaaaaa", "bbbbbbb", ""]);
    equal(read(), undefined);
  },

  async "the callbacks of a stream have the store of its creator"() {
    const pull = (controller) => {
      controller.enqueue(read());
      controller.close();
    };
    const transform = (chunk, controller) => controller.enqueue(chunk + read());
    const seen = [];
    const source = storage.run("a", () => new ReadableStream({ pull }, { highWaterMark: 0 }));
    const middle = storage.run("b", () => new TransformStream({ transform }));
    const sink = storage.run("c", () => new WritableStream({ write: (chunk) => void seen.push(chunk + read()) }));
    await storage.run("d", () => source.pipeThrough(middle).pipeTo(sink));
    equal(seen, ["abc"]);
  },

  async "a store ends with its callback"() {
    const other = new AsyncLocalStorage({ defaultValue: "none" });
    const readBoth = () => [read(), other.getStore()];
    equal(
      storage.run(1, () => [other.run(2, readBoth), storage.exit(readBoth)]),
      [
        [1, 2],
        [undefined, "none"],
      ],
    );
    await fails(() => storage.run(1, () => JSON.parse("{")), "SyntaxError");
    const entered = await Promise.resolve().then(async () => {
      storage.enterWith(3);
      await undefined;
      return read();
    });
    equal([entered, read()], [3, undefined]);
  },

  "a function can be bound to a store"() {
    const [bound, snapshot, resource] = storage.run("a", () => [
      AsyncLocalStorage.bind(read),
      AsyncLocalStorage.snapshot(),
      new AsyncResource("test"),
    ]);
    const readAll = () => [bound(), snapshot(read), resource.runInAsyncScope(read), resource.bind(read)(), read()];
    equal(storage.run("b", readAll), ["a", "a", "a", "a", "b"]);
  },
});
