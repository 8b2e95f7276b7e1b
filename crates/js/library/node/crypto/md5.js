// MD5 (RFC 1321), which Web Crypto lacks. Checksums and Gravatar still use it.

const SHIFTS = [7, 12, 17, 22, 5, 9, 14, 20, 4, 11, 16, 23, 6, 10, 15, 21];
const SINES = Int32Array.from({ length: 64 }, (_, index) => Math.floor(Math.abs(Math.sin(index + 1)) * 2 ** 32));

/** @param {Uint8Array} data */
export function md5(data) {
  const padded = new Uint8Array((Math.floor((data.length + 8) / 64) + 1) * 64);
  padded.set(data);
  padded[data.length] = 0x80;
  new DataView(padded.buffer).setBigUint64(padded.length - 8, BigInt(data.length) * 8n, true);

  // WebAssembly is little-endian, like MD5.
  const words = new Int32Array(padded.buffer);
  const state = Int32Array.of(0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476);
  for (let start = 0; start < words.length; start += 16) addBlock(state, words.subarray(start, start + 16));
  return new Uint8Array(state.buffer);
}

/**
 * @param {Int32Array} state
 * @param {Int32Array} block
 */
function addBlock(state, block) {
  let [a, b, c, d] = state;
  for (let step = 0; step < 64; step += 1) {
    let mixed;
    if (step < 16) mixed = ((b & c) | (~b & d)) + block[step];
    else if (step < 32) mixed = ((d & b) | (~d & c)) + block[(5 * step + 1) & 15];
    else if (step < 48) mixed = (b ^ c ^ d) + block[(3 * step + 5) & 15];
    else mixed = (c ^ (b | ~d)) + block[(7 * step) & 15];

    const sum = (a + mixed + SINES[step]) | 0;
    const shift = SHIFTS[(step >> 4) * 4 + (step & 3)];
    a = d;
    d = c;
    c = b;
    b = (b + ((sum << shift) | (sum >>> (32 - shift)))) | 0;
  }
  state[0] += a;
  state[1] += b;
  state[2] += c;
  state[3] += d;
}
