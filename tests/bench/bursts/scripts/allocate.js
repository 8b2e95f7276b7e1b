// Allocates and writes `?bytes=COUNT`.
export default {
  fetch(request) {
    return new Response(String(new Uint8Array(Number(request.url.split("=")[1])).fill(1).length));
  },
};
