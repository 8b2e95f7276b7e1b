// Shows a response: its body by its type, and the phases of its call.

import { check, send } from "./api.js";
import { fill, h } from "./dom.js";
import { bytes, duration } from "./format.js";
import { failure, hint, waterfall } from "./widgets.js";

const MAX_BODY = 16 << 20;
const MAX_TEXT = 64 << 10;

const PHASES = {
  filters: "permissions and filters",
  received: "reading the request",
  sent: "to the node and back",
  queued: "waiting in the queue",
  instance: "running the function",
};

/** The phases in a `Server-Timing` header as a waterfall. @param {string} header */
export function phases(header) {
  // The platform's entries follow the function's own, so they win in the map.
  const times = new Map([...header.matchAll(/([\w-]+);dur=([\d.]+)/g)].map(([, name, ms]) => [name, Number(ms)]));
  const total = times.get("first-byte");
  if (!total) return null;
  let endMs = 0;
  const rows = Object.entries(PHASES).map(([name, detail]) => {
    const ms = times.get(name) ?? 0;
    endMs += ms;
    return { name, detail, startMs: endMs - ms, ms };
  });
  return [h("h3", {}, `${duration(total)} to the first byte`), waterfall(rows, total)];
}

/** Reads up to `MAX_BODY`. `problem` says why a part is missing. @param {Response} response */
async function readBounded(response) {
  const reader = response.body?.getReader();
  const chunks = [];
  let size = 0;
  let problem = "";
  try {
    for (let chunk = await reader?.read(); chunk && !chunk.done; chunk = await reader?.read()) {
      chunks.push(chunk.value);
      size += chunk.value.length;
      if (size <= MAX_BODY) continue;
      problem = `The body is larger than ${bytes(MAX_BODY)}. Use the command line to get all of it.`;
      await reader?.cancel();
    }
  } catch {
    problem = `The body broke off after ${bytes(size)}.`;
  }
  // Without its own type, so that a browser never opens the saved body as a page of this origin.
  return { blob: new Blob(chunks, { type: "application/octet-stream" }), problem };
}

/**
 * A picture as a picture, text as text, and a link to save any body.
 * @param {Response} response
 * @param {string} fileName
 * @param {AbortSignal} signal frees the memory of the body
 * @returns {Promise<Child>}
 */
export async function body(response, fileName, signal) {
  const { blob, problem } = await readBounded(response);
  if (!blob.size) return problem ? failure(problem) : hint("The body is empty.");
  const urlOf = (/** @type {Blob} */ content) => {
    const url = URL.createObjectURL(content);
    signal.addEventListener("abort", () => URL.revokeObjectURL(url));
    return url;
  };
  const type = response.headers.get("content-type") ?? "";
  const text = await blob.slice(0, MAX_TEXT).text();
  let preview;
  if (/^image\/(png|jpeg|gif|webp|avif)\b/.test(type)) preview = h("img", { src: urlOf(blob), alt: fileName });
  else if (/[\0-\x08]/.test(text)) preview = hint("The body is not text.");
  else
    preview = [
      h("pre", { tabindex: 0 }, text),
      blob.size > MAX_TEXT && hint(`These are the first ${bytes(MAX_TEXT)}.`),
    ];
  const save = () => h("p", {}, h("a", { href: urlOf(blob), download: fileName }, `Save ${bytes(blob.size)}`));
  return [preview, problem ? failure(problem) : save()];
}

/**
 * A body that the API has stored. It is read once.
 * @param {string} target
 * @param {string} fileName
 * @param {AbortSignal} signal
 */
export function storedBody(target, fileName, signal) {
  const block = h("div", { "aria-busy": "true" });
  const read = async () => {
    const response = await send(target, { signal });
    if (response.type === "opaqueredirect") return hint("The reply is a redirect. `onrush result ID` shows it.");
    // With this header, any status is that of the function.
    return body(response.headers.has("x-onrush-call-state") ? response : await check(response), fileName, signal);
  };
  read()
    .catch((error) => failure(error.message))
    .then((content) => {
      fill(block, content);
      block.removeAttribute("aria-busy");
    });
  return block;
}

/** @param {[string, string][]} headers */
export const headerList = (headers) =>
  h(
    "details",
    {},
    h("summary", {}, "Headers"),
    h(
      "pre",
      { tabindex: 0 },
      headers.map(([name, value]) => `${name}: ${value}\n`),
    ),
  );
