// For both engines. The query of a request is the URL of a server that the test controls.

const encoder = new TextEncoder();
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function fetchTwice(url) {
  await fetch(url);
  await fetch(url);
}

/** Sends each part in a turn of its own. A part that is `null` fails the stream. */
function streamOf(...parts) {
  const pull = async (controller) => {
    await pause(5);
    if (parts.length === 0) return controller.close();
    const part = parts.shift();
    return part === null ? controller.error(new Error("on purpose")) : controller.enqueue(encoder.encode(part));
  };
  return new ReadableStream({ pull });
}

const withLength = (body, length) => new Response(body, { headers: { "content-length": length } });

const handlers = {
  "/": () => new Response("ready"),

  "/fetch": ({ url }) => fetchTwice(url).then(() => new Response("done")),

  "/relay": ({ url, env }) => env.COMPONENT.fetch(`http://component/fetch?${url}`, { headers: { "x-times": "2" } }),

  "/later": ({ url, context }) => {
    context.waitUntil(fetchTwice(url));
    return new Response("accepted", { status: 202 });
  },

  "/redirect": ({ url, context }) => {
    context.waitUntil(fetchTwice(url));
    return Response.redirect("http://shop.example/", 303);
  },

  "/throw": ({ url, context }) => {
    context.waitUntil(fetchTwice(url));
    throw new Error("on purpose");
  },

  // A stream without an end, whose work starts only after the handler has returned.
  "/events": ({ url, context }) => {
    const start = async (controller) => {
      await pause(5);
      context.waitUntil(fetchTwice(url));
      for (;;) {
        controller.enqueue(encoder.encode("data: 1\n\n"));
        await pause(20);
      }
    };
    return new Response(new ReadableStream({ start: (controller) => void start(controller).catch(() => {}) }));
  },

  // Has an effect, and does its last work when nobody reads its stream any more.
  "/cancelled": async ({ url, env }) => {
    await env.DATA.put("viewer", "1");
    const { readable, writable } = new TransformStream();
    const writer = writable.getWriter();
    const produce = async () => {
      for (;;) await writer.write(encoder.encode("data: 1\n\n")).then(() => pause(20));
    };
    produce().catch(() => fetchTwice(url));
    return new Response(readable);
  },

  // Reads the request only when the test lets it, and reports its size.
  "/upload": ({ url, request, context }) => {
    const report = async () => {
      await fetch(url);
      const { byteLength } = await new Request(request).arrayBuffer().catch(() => ({ byteLength: "unknown" }));
      await fetch(`${url}${request.headers.get("x-name")}-${byteLength}`);
    };
    if (request.headers.has("x-waits")) return report().then(() => new Response("done"));
    context.waitUntil(report());
    return new Response(request.headers.has("x-streams") ? streamOf("accepted") : "accepted", { status: 202 });
  },

  "/exact": () => withLength(streamOf("page", "footer"), 10),
  "/longer": () => withLength(streamOf("page", "footer"), 4),
  "/shorter": () => withLength(streamOf("page"), 10),
  "/failing": () => new Response(streamOf("page", null)),
  "/whole": () => withLength("pagefooter", 4),
  "/zero": () => withLength(streamOf("page", "footer"), 0),
  "/moved": () => Response.redirect("http://shop.example/", 303),
  "/coded": ({ url: coding }) => new Response("pagefooter", { headers: { "content-encoding": coding } }),

  "/idle": async ({ env }) => {
    await env.DATA.get("missing");
    await pause(600_000);
    return new Response("done");
  },

  "/signal": async ({ url, request }) => {
    const aborted = new Promise((resolve) => request.signal.addEventListener("abort", resolve));
    await fetch(url);
    await aborted;
    await fetch(url);
    return new Response("done");
  },

  // Only a process outlasts its calls.
  "/stubborn": async ({ url, env }) => {
    await fetch(url).catch(() => {});
    await env.DATA.put("late", "1").catch((error) => console.log(`the late write got ${error.code}`));
    return new Response("done");
  },

  "/timer": ({ url, env }) => {
    const relay = () => env.COMPONENT.fetch(`http://component/fetch?${url}`, { headers: { "x-times": "1" } });
    setTimeout(() => fetch(url).then(relay));
    return new Response("set");
  },

  "/interval": ({ url }) => {
    const interval = setInterval(() => {
      clearInterval(interval);
      fetchTwice(url);
    });
    return new Promise(() => {});
  },

  "/loop": async ({ url }) => {
    await fetch(url);
    for (;;);
  },
};

export default {
  fetch(request, env, context) {
    const { pathname, search } = new URL(request.url);
    return handlers[pathname]({ url: search.slice(1), request, env, context });
  },
};
