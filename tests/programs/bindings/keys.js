// A store as a KV namespace.

import { AWKWARD_KEYS, equal, fails, invalid, streamOf } from "./support.js";

/** @param {import("./support.js").Env} env */
export const keyTests = ({ MY_DATA: kv }) => ({
  async "a value is read as each type"() {
    await kv.put("shared", '{"a":"ü"}');
    equal(await kv.get("shared"), '{"a":"ü"}');
    equal(await kv.get("shared", "json"), { a: "ü" });
    equal((await kv.get("shared", { type: "arrayBuffer", cacheTtl: 60 }))?.byteLength, 10);
    equal(await new Response(await kv.get("shared", "stream")).text(), '{"a":"ü"}');
    const { revision, ...entry } = await kv.getWithMetadata("shared", "json");
    equal([entry, typeof revision], [{ value: { a: "ü" }, metadata: null, cacheStatus: null }, "number"]);
  },

  async "a read with cacheTtl sees the writes of its node"() {
    const read = async () => [await kv.get("aged", { cacheTtl: 60 }), ...(await kv.get(["aged"], { cacheTtl: 60 })).values()];
    await kv.delete("aged");
    equal(await read(), [null, null]);
    await kv.put("aged", "1");
    equal(await read(), ["1", "1"]);
    await kv.increment("aged");
    equal((await kv.getWithMetadata("aged", { type: "json", cacheTtl: 60 })).value, 2);
  },

  async "views, streams and empty values are stored"() {
    await kv.put("view", new Uint8Array([0, 255, 1, 2]).subarray(1, 3));
    equal(await kv.get("view", "arrayBuffer"), [255, 1]);
    await kv.put("stream", streamOf("a", "b"));
    await kv.put("empty", "");
    equal([...(await kv.get(["stream", "missing", "empty"]))].flat(), ["stream", "ab", "missing", null, "empty", ""]);
  },

  async "a deleted key is null, and can be deleted again"() {
    await kv.put("gone", "1");
    await kv.delete("gone");
    await kv.delete("gone");
    equal(await kv.get("gone", "json"), null);
  },

  async "awkward keys are kept, also across pages"() {
    for (const key of AWKWARD_KEYS) await kv.put(`k +/${key}`, key);
    const values = [];
    let cursor = null;
    do {
      /** @type {KVNamespaceListResult} */
      const page = await kv.list({ prefix: "k +/", limit: 2, cursor });
      equal(page.keys.length, page.list_complete ? 1 : 2);
      values.push(...(await kv.get(page.keys.map((key) => key.name))).values());
      cursor = page.cursor;
    } while (cursor);
    equal(values, AWKWARD_KEYS);
  },

  async "a key expires at the earlier of its times"() {
    const now = Math.floor(Date.now() / 1000);
    await kv.put("ttl/1", "", { expirationTtl: 1000 });
    await kv.put("ttl/2", "", { expiration: now + 2000 });
    await kv.put("ttl/3", "", { expiration: now + 3000, expirationTtl: 9000 });
    await kv.increment("ttl/4", 1, { expirationTtl: 4000 });
    const { keys } = await kv.list({ prefix: "ttl/" });
    equal(keys.map(({ expiration = 0 }) => Math.round((expiration - now) / 1000)), [1, 2, 3, 4]);
  },

  async "concurrent atomic changes keep their bound, and a refused one leaves nothing"() {
    await kv.put("stock", 5);
    const draws = Array.from({ length: 20 }, (_, visitor) =>
      kv.atomic([
        { put: `winner/${visitor}`, value: new Uint8Array([0, 255]), ifAbsent: true },
        { increment: "stock", amount: -1, min: 0 },
      ]),
    );
    const results = (await Promise.all(draws)).filter((result) => result !== null);
    equal(results.map(String).sort(), ["true,0", "true,1", "true,2", "true,3", "true,4"]);
    const { keys } = await kv.list({ prefix: "winner/" });
    equal([keys.length, await kv.get("stock")], [5, "0"]);
    equal(await kv.get(keys[0].name, "arrayBuffer"), [0, 255]);
  },

  async "concurrent increments are all counted"() {
    const values = await Promise.all(Array.from({ length: 400 }, () => kv.increment("counter")));
    equal([new Set(values).size, Math.min(...values), await kv.increment("counter", -5)], [400, 1, 395]);
  },

  async "a sum that a number would round throws"() {
    await kv.put("huge-counter", "9007199254740992");
    await fails(() => kv.increment("huge-counter"), "is now 9007199254740993");
  },

  async "one of many conditional writes wins"() {
    const written = await Promise.all(["a", "b", "c"].map((name) => kv.put("seat", name, { ifAbsent: true })));
    const { value, revision } = await kv.getWithMetadata("seat");
    equal(["a", "b", "c"].filter((_, index) => written[index] === true), [value]);
    equal(await kv.put("seat", streamOf("d"), { ifRevision: null }), false);
    equal(await kv.put("seat", "e", { ifRevision: revision, expirationTtl: 60 }), true);
    equal([await kv.put("seat", "f", { ifRevision: revision }), await kv.get("seat")], [false, "e"]);
    equal(await kv.delete("seat", { ifRevision: revision }), false);
    equal(await kv.delete("seat", { ifRevision: (await kv.getWithMetadata("seat")).revision }), true);
    equal(await kv.put("seat", "g", { ifRevision: (await kv.getWithMetadata("seat")).revision }), true);
    await fails(() => kv.put("seat", "", invalid({ ifRevision: undefined })), "invalid ifRevision");
    await fails(() => kv.put("seat", "", invalid({ ifAbsent: "no" })), "invalid ifAbsent");
  },

  async "primitives and byte order marks are stored as text"() {
    await Promise.all([kv.put("text/1", 5), kv.put("text/2", false), kv.put("text/3", "\ufeffa")]);
    equal(await kv.get("text/3"), "\ufeffa");
    const { keys } = await kv.list({ prefix: "text/", limit: 0, values: "text" });
    equal(keys.map(({ value }) => value), ["5", "false", "\ufeffa"]);
  },

  async "many keys are read together, also long ones with large or binary values"() {
    const names = Array.from({ length: 150 }, (_, index) => `${"ü".repeat(index < 30 ? 500 : 1)}${index}`);
    const stored = [names[3], names[2], names[149]];
    await Promise.all(stored.map((name) => kv.put(name, new Uint8Array(600_000).fill(255))));
    const found = [...(await kv.get([...names, names[2]], "arrayBuffer"))].filter(([, value]) => value);
    equal(found.map(([name, value]) => [names.indexOf(name), value?.byteLength]), [2, 3, 149].map((at) => [at, 6e5]));
  },

  async "what cannot be honoured is refused"() {
    await fails(() => kv.put("refused", "", invalid({ metadata: { a: 1 } })), "does not support the option metadata");
    await fails(() => kv.put("refused", "", invalid({ ttl: 5 })), "unknown option ttl");
    await fails(() => kv.put("refused", "", { expiration: 60 }), "expected a future time");
    await fails(() => kv.put("refused", "", { expirationTtl: Number.NaN }), "invalid expirationTtl");
    await fails(() => kv.put("refused", invalid({ a: 1 })), "JSON.stringify");
    equal(await kv.get("refused"), null);
    for (const key of ["", ".", "..", "\ud800", undefined]) await fails(() => kv.get(invalid(key)), "invalid key");
    await fails(() => kv.get("shared", invalid("blob")), "invalid type");
    await fails(() => kv.list({ limit: 1001 }), "invalid limit");
    await fails(() => kv.list({ cursor: "nonsense" }), "invalid cursor");
  },

  async "an error has the code and message of the platform"() {
    const error = await kv.put("large", new Uint8Array(2 ** 20 + 1)).catch((thrown) => thrown);
    equal([error.name, error.code, error.status], ["OnrushError", "too_large", 413]);
    equal(error.message.includes("store larger ones as objects"), true);
  },
});
