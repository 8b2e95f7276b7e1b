// `Platform` against the project in this folder. Runs twice: in the function `suite`, and against the node's API.

import assert from "node:assert/strict";
import { createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { CallPending, Platform } from "../onrush.mjs";

const IS_IN_FUNCTION = "AWS_LAMBDA_FUNCTION_NAME" in process.env;
const SPECIAL_KEYS = ["a b+c", "a/../b", "a//b/", "a%2Fb", "100%", "a?b=c&d#e", "grüße/猫", '"\\'];

const platform = new Platform();

async function listKeys(entries) {
  const keys = [];
  for await (const { key } of entries) keys.push(key);
  return keys;
}

test("events are numbered", async () => {
  const channel = `live/${randomUUID()}/a b?`;
  assert.match(await platform.publish(channel, { home: 2 }), /-1$/);
  assert.match(await platform.publish(channel, "2:1", { latest: true }), /-2$/);
});

test("special keys stay distinct across pages", async () => {
  const notes = platform.keys("notes");
  const prefix = `${randomUUID()} +/`;
  const keys = SPECIAL_KEYS.map((key) => prefix + key);
  await Promise.all(keys.map((key) => notes.put(key, key)));

  for (const key of keys) assert.equal((await notes.get(key))?.text(), key);
  assert.deepEqual(await listKeys(notes.list(prefix, { pageSize: 3 })), keys.sort());
  for (const key of ["", ".", ".."]) await assert.rejects(notes.get(key), TypeError);
});

test("conditions guard writes and deletes", async () => {
  const notes = platform.keys("notes");
  const key = randomUUID();
  const first = await notes.put(key, { cents: 5 }, { ifAbsent: true, ttl: 90_000 });
  await assert.rejects(notes.put(key, "other", { ifAbsent: true }), { code: "conflict", status: 412 });
  const value = await notes.get(key);
  assert.deepEqual([value?.json(), value?.revision], [{ cents: 5 }, first]);

  const second = await notes.put(key, "next", { ifRevision: first });
  await assert.rejects(notes.delete(key, { ifRevision: first }), { code: "conflict" });
  await notes.delete(key, { ifRevision: second });
  assert.equal(await notes.get(key), null);
});

test("a counter goes up and down", async () => {
  const key = randomUUID();
  assert.deepEqual([await platform.keys("notes").add(key), await platform.keys("notes").add(key, -3)], [1, -2]);
  await platform.keys("notes").put(key, "9007199254740992");
  await assert.rejects(platform.keys("notes").add(key), /is now 9007199254740993/);
});

test("several keys change together or not at all", async () => {
  const [notes, key, counter] = [platform.keys("notes"), randomUUID(), randomUUID()];
  const change = (/** @type {number} */ byte) =>
    notes.atomic([
      { put: key, value: new Uint8Array([byte]) },
      { increment: counter, max: 1 },
    ]);
  assert.deepEqual([await change(255), await change(0)], [[true, 1], null]);
  assert.deepEqual((await notes.get(key))?.data, new Uint8Array([255]));
});

test("an object is streamed, signed and deleted", async () => {
  const files = platform.objects("files");
  const key = randomUUID();
  const content = new Uint8Array(300_000).fill(255);
  const digest = await files.put(key, new Blob([content]).stream(), { contentType: "image/png", ifAbsent: true });
  assert.equal(digest, createHash("sha256").update(content).digest("hex"));
  await assert.rejects(files.put(key, content.subarray(0, 1), { ifAbsent: true }), { code: "conflict" });

  const stored = await files.get(key);
  assert.equal(stored?.headers.get("content-type"), "image/png");
  assert.deepEqual(await stored?.arrayBuffer(), content.buffer);
  assert.deepEqual(await listKeys(files.list(key)), [key]);
  assert.match((await files.sign(key)).url, /^\/objects\/files\.default\/.*sig=/);
  await files.delete(key);
  assert.equal(await files.get(key), null);
});

test("a signed upload has its limits", { skip: IS_IN_FUNCTION && "needs the gateway" }, async () => {
  const files = platform.objects("files");
  const { url } = await files.sign("a b/ü", "PUT", { validFor: 60_000, maxSize: 5, contentType: "text/plain" });
  const upload = async (body) => (await fetch(process.env.ONRUSH_GATEWAY + url, { method: "PUT", body })).status;
  assert.deepEqual([await upload("small"), await upload("too large")], [200, 413]);
  assert.equal(await (await files.get("a b/ü"))?.text(), "small");
});

test("a signed upload can be limited to one use", { skip: IS_IN_FUNCTION && "needs the gateway" }, async () => {
  const { url } = await platform.objects("files").sign("once", "PUT", { once: true });
  const upload = async () => (await fetch(process.env.ONRUSH_GATEWAY + url, { method: "PUT", body: "a" })).status;
  assert.deepEqual([await upload(), await upload()], [200, 403]);
});

test("a purge names the nodes that have confirmed it", async () => {
  const { confirmed, unconfirmed } = await platform.purge({ tags: ["photo-7"], urls: ["/a"] });
  assert.ok(confirmed.length > 0 && unconfirmed.length === 0);
  await assert.rejects(platform.purge({ prefixes: ["/a/*"] }), { code: "bad_request" });
});

test("the function gets method, path and JSON", async () => {
  const response = await platform.invoke("echo@1", { a: [1] }, { method: "PUT", path: "/a%20b?c=%26" });
  const headers = ["x-echo-method", "x-echo-path", "content-type"].map((name) => response.headers.get(name));
  assert.deepEqual([await response.json(), ...headers], [{ a: [1] }, "PUT", "/a%20b?c=%26", "application/json"]);
});

test("any status of the function is a response", async () => {
  for (const status of [202, 302, 404]) {
    const options = { path: `/${status}` };
    const later = await platform.invokeAsync("status", undefined, options);
    for (const response of [await platform.invoke("status", undefined, options), await platform.result(later)]) {
      assert.deepEqual([response.status, (await response.json()).message], [status, "of the function"]);
    }
  }
});

test("a path cannot leave its function", async () => {
  for (const path of ["", "-other", "/a b", "/../status/200", "/%2e%2e/status/200", "/..\\status"]) {
    await assert.rejects(platform.invoke("echo", "", { path }), /invalid path/);
  }
});

test("an idempotency key names one call", async () => {
  const options = { idempotencyKey: randomUUID() };
  const call = await platform.invokeAsync("echo", { to: "ada" }, options);
  assert.equal(await platform.invokeAsync("echo", { to: "ada" }, options), call);
  assert.deepEqual(await (await platform.result(call, { waitMs: 10_000 })).json(), { to: "ada" });
  assert.equal((await platform.status(call)).state, "finished");
});

test("a delayed call is pending", async () => {
  const call = await platform.invokeAsync("echo", "", { delay: "1h" });
  await assert.rejects(platform.result(call, { waitMs: 0 }), { name: "CallPending", id: call, state: "waiting" });
});

test("a run waits for its signal", async () => {
  const options = { idempotencyKey: randomUUID() };
  const run = await platform.startWorkflow("order", { id: 7 }, options);
  assert.equal(await platform.startWorkflow("order", { id: 7 }, options), run);
  await assert.rejects(platform.result(run, { waitMs: 0 }), CallPending);

  await platform.signal(run, "paid", { by: "card" });
  const result = await platform.result(run, { waitMs: 10_000 });
  assert.deepEqual(await result.json(), { id: 7, payment: { by: "card" } });
  const { state, steps } = await platform.runStatus(run);
  assert.deepEqual([state, steps.length], ["finished", 3]);
  await assert.rejects(platform.signal(run, "paid"), { code: "conflict" });
});

test("an unlisted target is forbidden in a function", async () => {
  const expected = { name: "ApiError", code: IS_IN_FUNCTION ? "forbidden" : "not_found" };
  await assert.rejects(platform.invoke("other"), expected);
  await assert.rejects(platform.invokeAsync("other"), expected);
  await assert.rejects(platform.startWorkflow("other"), expected);
  await assert.rejects(platform.objects("other").delete("key"), expected);
});

test("a missing URL says what to do", () => {
  assert.throws(() => new Platform(""), /outside of a function.*onrush dev/);
});

test("bytes and text are sent as they were at the call, with their type", async () => {
  const notes = platform.keys("notes");
  const key = randomUUID();
  const numbers = new Uint16Array([1, 2, 3]);
  const stored = notes.put(key, numbers.subarray(1));
  numbers.fill(0);
  await stored;
  assert.deepEqual((await notes.get(key))?.data.buffer, new Uint16Array([2, 3]).buffer);

  const files = platform.objects("files");
  await files.put(key, "é", { headers: { "Content-Length": 1, host: "other.example" } });
  const object = await files.get(key);
  assert.deepEqual([await object?.text(), object?.headers.get("content-type")], ["é", "text/plain;charset=UTF-8"]);
});

test("a response that breaks off is an error, and its request is not repeated", async (context) => {
  let requests = 0;
  const server = createServer((_request, response) => {
    requests++;
    response.writeHead(200, { "content-length": 9 }).write("half", () => response.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => server.close());
  await assert.rejects(new Platform(`http://127.0.0.1:${server.address().port}`).keys().get("key"), TypeError);
  assert.equal(requests, 1);
});
