// Follows the stack traces in the log with a line that names their request, as soon as its status is known.

/**
 * @typedef {object} TracedRequest
 * @property {string} method
 * @property {string} url
 * @property {number} status 0 until the call has responded or failed.
 * @property {boolean} hasTrace Whether a stack trace still lacks its line.
 */

/** Makes the node remove credentials from the path, and word the line (`request_log.rs`). */
const MARK = "\x1f";

/** More than the node examines, and less than a line of the log. */
const MAX_PATH_LENGTH = 300;

/** The status that callers get for a call that has failed. */
export const FAILED_STATUS = 502;

/**
 * Of the engine `snapshot`, whose instance has one call at a time.
 * @type {TracedRequest}
 */
export const currentRequest = { method: "", url: "", status: 0, hasTrace: false };

/**
 * @param {TracedRequest} request
 * @param {string} text What its call has logged as an error.
 * @returns {string} The line to log after it, or "".
 */
export function noteError(request, text) {
  if (text.includes("\n    at ")) request.hasTrace = true;
  return request.hasTrace && request.status !== 0 ? takeLine(request) : "";
}

/**
 * @param {TracedRequest} request
 * @param {number} status Ignored if the call has already responded.
 * @returns {string} The line to log, or "".
 */
export function noteStatus(request, status) {
  request.status ||= status;
  return request.hasTrace ? takeLine(request) : "";
}

/** @param {TracedRequest} request */
function takeLine(request) {
  request.hasTrace = false;
  const path = request.url.replace(/^\w+:\/\/[^/?]*|\?.*/gs, "").slice(0, MAX_PATH_LENGTH);
  return `${MARK}${request.status} ${request.method} ${path}`;
}
