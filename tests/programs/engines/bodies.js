// What the programs and their peer share.

/** @typedef {Uint8Array<ArrayBuffer>} Bytes */

/**
 * A part that is `null` fails the stream.
 * @param {(Bytes | null)[]} parts
 * @returns {ReadableStream}
 */
export function streamOf(...parts) {
  const rest = parts.filter((part) => part?.length !== 0);
  return new ReadableStream({
    pull(controller) {
      const part = rest.shift();
      if (part === undefined) controller.close();
      else if (part === null) controller.error(new Error("on purpose"));
      else controller.enqueue(part.slice());
    },
  });
}

/**
 * @param {Bytes} bytes
 * @param {number} at
 */
export function split(bytes, at = bytes.length >> 1) {
  return [bytes.subarray(0, at), bytes.subarray(at)];
}

/** @param {BodyInit} body */
export async function readAll(body) {
  return new Uint8Array(await new Response(body).arrayBuffer());
}
