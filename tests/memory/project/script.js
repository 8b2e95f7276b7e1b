const MIB = 1 << 20;

export default {
  async fetch(request) {
    const [action, argument] = new URL(request.url).pathname.split("/").slice(-2);
    const key = `https://cache.invalid/${argument}`;
    const cache = await caches.open("memory");
    if (action === "put") await cache.put(key, new Response(request.body, { headers: request.headers }));
    if (action === "match") return (await cache.match(key)) ?? new Response(null, { status: 404 });
    if (action !== "allocate") return new Response();

    const blocks = Array.from({ length: Number(argument) }, () => new Uint8Array(MIB).fill(1));
    await new Promise((resolve) => setTimeout(resolve, 2000));
    return new Response(blocks[0], { headers: { "x-blocks": String(blocks.length) } });
  },
};
