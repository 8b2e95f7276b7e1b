// A function as a service binding and as a queue, and workflows.

import { equal, fails, invalid, streamOf, until } from "./support.js";

const JSON_TYPE = "application/json";

/** @param {import("./support.js").Env} env */
export const callTests = ({ PEER: peer, ORDER: order, DOOMED: doomed, ZIP: zip }) => ({
  async "a request reaches the function"() {
    const init = { method: "PUT", headers: { "content-type": "a/b" }, body: streamOf("a", "b"), duplex: "half" };
    const response = await peer.fetch(new Request("https://any.example/a%20b?c=d", init));
    equal(await response.json(), { request: "PUT /a%20b?c=d", type: "a/b", body: "ab" });
  },

  async "neither a path nor a redirect leaves the function"() {
    equal((await (await peer.fetch("/../../keys/my-data")).json()).request, "GET /keys/my-data");
    await fails(() => peer.fetch("x:/..\\..\\keys/my-data"), "invalid URL");
    equal((await peer.fetch("/redirect")).status, 302);
    await fails(() => peer.fetch("/redirect", { redirect: "follow" }), "does not support");
  },

  async "an error response is returned, and a failed call throws"() {
    equal((await peer.fetch("/missing")).status, 404);
    await fails(() => peer.fetch("/throw"), "OnrushError: function_failed");
  },

  async "a function cannot pose as a schedule"() {
    equal((await peer.fetch("/", { headers: { "x-onrush-scheduled": "2026-01-01T00:00:00Z" } })).status, 200);
  },

  async "messages arrive in their formats"() {
    await peer.send({ a: 1 }, { path: "/record/json", delaySeconds: 0 });
    await peer.sendBatch([
      { body: "a", path: "/record/text", contentType: "text" },
      { body: new Uint8Array([98]), path: "/record/bytes" },
    ]);
    const read = async (/** @type {string} */ name) =>
      Object.values(Object(await until(() => peer.get(`/record/${name}`, "json"))));
    equal(await read("json"), ["POST /record/json", JSON_TYPE, '{"a":1}']);
    equal(await read("text"), ["POST /record/text", "text/plain; charset=utf-8", "a"]);
    equal(await read("bytes"), ["POST /record/bytes", "application/octet-stream", "b"]);
  },

  async "only a message without a path reaches the handler queue"() {
    const { id } = await peer.send({ a: 1 });
    equal(await until(() => peer.get(id, "json")), { queue: "peer", body: { a: 1 }, attempts: 1, isRecent: true });
    equal((await peer.fetch("/", { method: "POST", headers: { "x-onrush-queue": "peer" }, body: "1" })).status, 200);
  },

  async "a message is delayed, and sent once for each key"() {
    const [{ id }] = await peer.sendBatch([{ body: 1, idempotencyKey: "once" }], { delaySeconds: 3600 });
    const call = await (await fetch(`${process.env.ONRUSH_STATE_URL}/calls/${id}`)).json();
    equal(Math.round((call.due_ms - Date.now()) / 600_000), 6);
    equal(await peer.send(1, { idempotencyKey: "once", delaySeconds: 3600 }), { id });
    await fails(() => peer.send(1, { delaySeconds: 1e7 }), "at most 14 days");
    await fails(() => peer.send(1, invalid({ contentType: "v8" })), "invalid contentType");
    const lossy = [undefined, new Set([1]), new Map(), Number.NaN, new Date(Number.NaN), new Uint8Array(1), () => 1];
    for (const value of lossy) await fails(() => peer.send([{ a: [value] }]), "JSON cannot express");
    await fails(() => peer.send(undefined), "JSON cannot express");
    await fails(() => peer.sendBatch([{ body: 1 }, { body: { ids: new Set([1]) } }]), 'Set (in "ids")');
  },

  async "a run waits for its event, and returns its output"() {
    const { id } = await order.create({ id: "order-7", params: { item: 7 } });
    equal((await order.create({ id: "order-7", params: { item: 7 } })).id, id);
    const run = await order.get(id);
    await reach(run, "waiting");
    await run.sendEvent({ type: "paid", payload: 12 });
    equal(JSON.parse(Object((await reach(run, "complete")).output).body), { item: 7, payment: 12 });
    await fails(() => run.sendEvent({ type: "paid" }), "conflict");
    await fails(() => order.get("order-7"), "that create() returned");
  },

  async "an output of the type text/plain stays text"() {
    equal((await reach(await zip.create({}), "complete")).output, "12345");
  },

  async "a failed run has an error, and belongs to its workflow"() {
    const [run] = await doomed.createBatch([{}]);
    equal((await reach(run, "errored")).error?.name, "permanent");
    await fails(() => order.get(run.id), "not_found");
  },
});

/**
 * @param {WorkflowInstance} run
 * @param {InstanceStatus["status"]} wanted
 */
function reach(run, wanted) {
  return until(() => run.status().then((current) => current.status === wanted && current));
}
