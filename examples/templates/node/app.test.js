import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { handle } from "./app.js";

async function get(path, headers = {}) {
  const server = createServer(handle).listen(0, "127.0.0.1");
  await once(server, "listening");
  try {
    const reply = await fetch(`http://127.0.0.1:${server.address().port}${path}`, { headers });
    return await reply.json();
  } finally {
    server.close();
    server.closeAllConnections();
  }
}

test("greets by name", async () => {
  assert.deepEqual(await get("/hello/you"), { message: "Hello, you!" });
});

test("links have the prefix of the gateway", async () => {
  const reply = await get("/", { "x-forwarded-prefix": "/function/a" });
  assert.equal(reply.next, "/function/a/hello/world");
});
