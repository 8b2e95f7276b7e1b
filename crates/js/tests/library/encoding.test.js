import { equal, fails, suite } from "./harness.js";

/**
 * @param {unknown[]} chunks
 * @param {GenericTransformStream[]} transforms
 */
function convert(chunks, ...transforms) {
  const source = Reflect.get(ReadableStream, "from")(chunks);
  return Array.fromAsync(transforms.reduce((stream, transform) => stream.pipeThrough(transform), source));
}

export default suite({
  "encodeInto writes only whole characters"() {
    const results = [0, 3, 4, 5, 9].map((size) => new TextEncoder().encodeInto("a😀é", new Uint8Array(size)));
    equal(results.map(Object.values).join(" "), "0,0 1,1 1,1 3,5 4,7");
    equal(new TextEncoder().encodeInto("😀", new Uint8Array(3)), { read: 0, written: 0 });
  },

  async "a character is converted and quoted at any place in a run of ASCII"() {
    for (const character of ["a", "é", "€", "😀", '"', "\\", "\n"]) {
      const bytes = [...new TextEncoder().encode(character)];
      const quoted = JSON.stringify(character).slice(1, -1);
      for (let place = 0; place <= 70; place += 1) {
        const [before, after] = ["0123456789".repeat(7).slice(0, place), "xyz".repeat(24).slice(place)];
        const text = before + character + after;
        const codes = (/** @type {string} */ ascii) => [...ascii].map((letter) => letter.charCodeAt(0));
        const encoded = new TextEncoder().encode(text);
        equal(encoded, [...codes(before), ...bytes, ...codes(after)]);
        equal((await new Response(encoded).text()) === text, true);
        equal(JSON.stringify(text) === `"${before}${quoted}${after}"`, true);
      }
    }
  },

  "a decoder joins split characters, and drops only the first byte order mark"() {
    const decoder = new TextDecoder();
    equal(decoder.decode(new Uint8Array([0xef, 0xbb, 0xbf, 0xef]), { stream: true }), "");
    equal(decoder.decode(new Uint8Array([0xbb, 0xbf, 0xc3])), "\ufeff\ufffd");
    equal(decoder.decode(new Uint8Array([0xef, 0xbb, 0xbf, 0x61])), "a");
  },

  async "labels are resolved, and bad input is refused"() {
    equal(new TextDecoder(" Latin1").decode(new Uint8Array([0x80])), "€");
    await fails(() => new TextDecoder("utf-9"), "RangeError");
    await fails(() => new TextDecoder("utf-8", { fatal: true }).decode(new Uint8Array([0xff])), "TypeError");
  },

  async "a stream joins split surrogate pairs"() {
    const chunks = await convert(["\ud83d", "\ude00\ud83d"], new TextEncoderStream(), new TextDecoderStream());
    equal(chunks, ["😀", "\ufffd"]);
  },

  async "each compression format restores its input"() {
    const text = "abc".repeat(50_000);
    for (const format of /** @type {const} */ (["gzip", "deflate", "deflate-raw"])) {
      const codecs = [new CompressionStream(format), new DecompressionStream(format)];
      const chunks = await convert([text, "!"], new TextEncoderStream(), ...codecs, new TextDecoderStream());
      equal(chunks.join("") === `${text}!`, true);
    }
  },

  async "corrupt and truncated data fail the stream"() {
    await fails(() => convert([new Uint8Array(20)], new DecompressionStream("gzip")), "TypeError");
    for (const format of /** @type {const} */ (["gzip", "deflate", "deflate-raw"])) {
      const parts = await convert(["hello, world"], new TextEncoderStream(), new CompressionStream(format));
      const truncated = new Uint8Array(parts.flatMap((part) => [...part]).slice(0, -3));
      await fails(() => convert([truncated], new DecompressionStream(format)), "TypeError");
    }
  },
});
