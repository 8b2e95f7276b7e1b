// The error of a body that does not have its declared length, on both engines.

/**
 * @param {string} comparison
 * @param {string | null} contentLength
 */
export function wrongLength(comparison, contentLength) {
  return new TypeError(
    `the body is ${comparison} than its content-length of ${contentLength}; delete the header if you change the body`,
  );
}
