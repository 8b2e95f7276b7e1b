// Responses with one JSON document per line.

import { ApiError, check, send, toError } from "./api.js";

const RETRY_MS = 2000;

/**
 * Reads a response to its end.
 * @param {string} target
 * @param {AbortSignal} signal
 * @param {(document: any) => void} onDocument
 */
export async function readLines(target, signal, onDocument, onOpen = () => {}) {
  const { body } = await check(await send(target, { signal }));
  if (!body) return;
  onOpen();
  const reader = body.getReader();
  const decoder = new TextDecoder();
  let rest = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const lines = (rest + decoder.decode(chunk.value, { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) {
      const parsed = JSON.parse(line);
      if (parsed.code) throw toError(parsed);
      onDocument(parsed);
    }
  }
}

/**
 * Follows a stream and reconnects. A hidden tab holds no connection, because browsers allow only six for a host.
 * @param {string} target
 * @param {AbortSignal} signal
 * @param {object} options
 * @param {() => void} options.onOpen
 * @param {(document: any) => void} options.onDocument
 * @param {(error: ApiError) => void} options.onError
 * @param {number} [options.maxSilenceMs] a connection that is silent for longer counts as lost
 */
export async function follow(target, signal, { onOpen, onDocument, onError, maxSilenceMs }) {
  while (!signal.aborted) {
    if (document.hidden) {
      await new Promise((resume) => document.addEventListener("visibilitychange", resume, { once: true }));
      continue;
    }
    const connection = new AbortController();
    let isSuspended = false;
    const suspend = () => {
      isSuspended = true;
      connection.abort();
    };
    document.addEventListener("visibilitychange", suspend, { signal: connection.signal });
    signal.addEventListener("abort", suspend, { signal: connection.signal });
    let watchdog = 0;
    const resetWatchdog = () => {
      clearTimeout(watchdog);
      if (maxSilenceMs) watchdog = setTimeout(() => connection.abort(), maxSilenceMs);
    };
    resetWatchdog();
    const onLine = (/** @type {unknown} */ line) => {
      resetWatchdog();
      onDocument(line);
    };
    const error = await readLines(target, connection.signal, onLine, onOpen).catch((error) => error);
    clearTimeout(watchdog);
    connection.abort();
    if (isSuspended) continue;
    const failure = error instanceof ApiError ? error : new ApiError("unreachable", "The node does not answer.");
    onError(failure);
    if (failure.code === "forbidden") return;
    await new Promise((retry) => setTimeout(retry, RETRY_MS));
  }
}
