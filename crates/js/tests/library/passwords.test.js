import { argon2Sync, pbkdf2Sync, scrypt, scryptSync } from "node:crypto";
import * as argon2 from "@node-rs/argon2";
import bcrypt from "bcrypt";
import { compare, compareSync, hashSync } from "bcryptjs";
import { equal, fails, suite } from "./harness.js";

/** From the package bcryptjs 3. */
const BCRYPT_HASHES = [
  ["", "$2a$04$abcdefghijklmnopqrstuubyCG3zY1GIXMyxfivm.ClDiInHzxjiq"],
  ["pässword 🔑", "$2b$05$0123456789ABCDEFGHIJK.EIi5.B0xwOGA440nok.mwEYcQucvkk6"],
  ["x".repeat(80), "$2y$04$abcdefghijklmnopqrstuubzadhGtS2zEF.gu0yd0opP6cVzb.e0i"],
  ["a\0b\ud800", "$2b$04$abcdefghijklmnopqrstuuvF3aR/udqcTysKj0YSQDVOE8Mg0N6le"],
];

export default suite({
  async "bcrypt gives the hashes of bcryptjs"() {
    for (const [password, hash] of BCRYPT_HASHES) {
      equal(hashSync(password, bcrypt.getSalt(hash)), hash);
      equal([await compare(password, hash), compareSync(`y${password}`, hash)], [true, false]);
    }
    equal([compareSync("a", ""), compareSync("a", "x".repeat(60))], [false, false]);
    await fails(() => compare(undefined, BCRYPT_HASHES[0][1]), '"password" must be a string');
    await fails(() => hashSync("a", "$2b$03$abcdefghijklmnopqrstuu"), "invalid salt");
  },

  async "bcrypt draws a new salt for each hash"() {
    const first = await bcrypt.hash("a", await bcrypt.genSalt(4));
    const second = await new Promise((resolve) => bcrypt.hash("a", 4, (_, hash) => resolve(hash)));
    equal(
      [first === second, bcrypt.getRounds(first), compareSync("a", first), compareSync("a", second)],
      [false, 4, true, true],
    );
  },

  async "scrypt and PBKDF2 give the keys of Node"() {
    equal(scryptSync("password", "NaCl", 8, { N: 1024, p: 16 }).toString("hex"), "fdbabe1c9d347200");
    const key = await new Promise((resolve) => scrypt("password", "salt", 8, (_, derived) => resolve(derived)));
    equal(key.toString("hex"), "745731af4484f323");
    equal(pbkdf2Sync("password", "salt", 2, 8, "sha256").toString("hex"), "ae4d0c95af6b46d3");
    await fails(() => scryptSync("a", "b", 8, { N: 1000 }), "power of two");
    await fails(() => scryptSync("a", "b", 8, { N: 65_536 }), "maxmem");
  },

  async "Argon2 gives the tag of RFC 9106"() {
    const fill = (length, byte) => new Uint8Array(length).fill(byte);
    const inputs = { message: fill(32, 1), nonce: fill(16, 2), secret: fill(8, 3), associatedData: fill(12, 4) };
    const parameters = { ...inputs, memory: 32, passes: 3, parallelism: 4, tagLength: 32 };
    const tag = "0d640df58d78766c08c037a34a8b53c9d01ef0452d75b65eb52520e96b01e659";
    equal(argon2Sync("argon2id", parameters).toString("hex"), tag);
    await fails(() => argon2Sync("argon2id", { ...parameters, nonce: "short" }), "invalid Argon2 parameters");
  },

  async "@node-rs/argon2 writes and reads the PHC format"() {
    const known = "$argon2i$v=19$m=256,t=2,p=1$c29tZXNhbHQ$iekCn0Y3spW+sCcFanM2xBT63UP2sghkUoHLIUpWRS8";
    const options = {
      algorithm: argon2.Algorithm.Argon2i,
      memoryCost: 256,
      salt: new TextEncoder().encode("somesalt"),
    };
    equal(await argon2.hash("password", options), known);

    const secret = new Uint8Array([1]);
    const hash = await argon2.hash("a", { memoryCost: 64, secret });
    equal(
      [await argon2.verify(hash, "a", { secret }), await argon2.verify(hash, "a"), argon2.verifySync(known, "b")],
      [true, false, false],
    );
    await fails(() => argon2.verify("$2b$", "a"), "invalid hash");
  },
});
