/**
 * Sends a request, and throws the server's message if it is refused.
 * @param {string} url
 * @param {RequestInit} options
 * @returns {Promise<Response>}
 */
export async function send(url, options) {
  const response = await fetch(url, options);
  if (response.ok) return response;
  const { message } = await response.json().catch(() => ({ message: `The server answered ${response.status}.` }));
  throw new Error(message);
}

/** @param {string} text */
export function say(text) {
  /** @type {HTMLElement} */ (document.getElementById("message")).textContent = text;
}
