/**
 * Sends a request, and repeats it while the cluster is full. Throws the server's message if it is refused.
 * @param {string} url
 * @param {RequestInit} options
 * @returns {Promise<Response>}
 */
export async function send(url, options) {
  const response = await fetch(url, options);
  if (response.ok) return response;
  const seconds = Number(response.headers.get("retry-after"));
  if (seconds > 0 && [429, 503].includes(response.status)) {
    say(`Many people are here right now. Keep this page open: it tries again in ${seconds} seconds.`);
    await new Promise((resume) => setTimeout(resume, seconds * 1000));
    return send(url, options);
  }
  const { message } = await response.json().catch(() => ({ message: `The server answered ${response.status}.` }));
  throw new Error(message);
}

/** @param {string} text */
export function say(text) {
  /** @type {HTMLElement} */ (document.getElementById("message")).textContent = text;
}
