import { createRemoteJWKSet, jwtVerify } from "jose";

const keys = createRemoteJWKSet(new URL(String(process.env.KEYS_URL)));

export default {
  /** @param {Request} request */
  async fetch(request) {
    const { payload } = await jwtVerify(request.headers.get("authorization")?.replace("Bearer ", ""), keys);
    return new Response(payload.sub);
  },
};
