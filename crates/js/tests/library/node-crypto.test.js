import { env } from "cloudflare:workers";
import crypto, { createHash, createHmac, randomBytes, randomFillSync, randomInt, timingSafeEqual } from "node:crypto";
import { equal, fails, suite } from "./harness.js";

export default suite({
  async "hashes have the values of their standards"() {
    equal(createHash("SHA-1").update("61", "hex").update(Uint8Array.of(98, 99)).digest("hex").slice(0, 8), "a9993e36");
    equal(crypto.hash("sha256", "abc", "base64url"), "ungWv48Bz-pBQUDeXa4iI7ADYaOWF3qctBD_YfIAFa0");
    equal(crypto.hash("md5", ""), "d41d8cd98f00b204e9800998ecf8427e");
    equal(crypto.hash("md5", "1234567890".repeat(8)), "57edf4a22be3c955ac49da2e2107b67a");
    await fails(() => createHash("sha3-256"), "expected md5, sha1");
  },

  async "a hash can be copied until it is finished"() {
    const hash = createHash("sha512").update("a");
    equal(hash.copy().update("b").digest("hex"), crypto.hash("sha512", "ab"));
    equal(hash.digest().length, 64);
    await fails(() => hash.digest(), "already called");
  },

  "HMAC has the values of RFC 2202 and RFC 4231"() {
    const sign = (name) => createHmac(name, "Jefe").update("what do ya want for nothing?").digest("hex");
    equal([sign("md5"), sign("sha256").slice(0, 16)], ["750c783e6ab0b503eaa86e310a5db738", "5bdcc146bf60754e"]);
  },

  async "random values stay in their range"() {
    equal([...new Set(Array.from({ length: 200 }, () => randomInt(-1, 2)))].sort(), [-1, 0, 1]);
    equal(await new Promise((resolve) => randomBytes(3, (_, bytes) => resolve(bytes.toString("hex").length))), 6);
    equal([...randomFillSync(new Uint32Array(3), 1, 1)].map(Boolean), [false, true, false]);
    equal(timingSafeEqual(randomBytes(16), randomBytes(16)), false);
    await fails(() => randomInt(0), "invalid range");
    await fails(() => randomBytes(-1), "invalid size");
  },

  "variables are those of a production build"() {
    equal([process.env.NODE_ENV, Object.keys(env)], ["production", []]);
  },
});
