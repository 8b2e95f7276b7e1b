// Computes for `?us=STEPS`.
export default {
  fetch(request) {
    let sum = 0;
    for (let step = Number(request.url.split("=")[1]); step > 0; step--) sum = (sum * 31 + step) % 65521;
    return new Response(String(sum));
  },
};
