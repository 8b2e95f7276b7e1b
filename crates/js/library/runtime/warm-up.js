// The requests of `warm-up`, which make libraries do the setup of their first use before the snapshot.

import { host } from "../host.js";
import { Body } from "../web/fetch/body.js";
import { FROM_STATE, Request } from "../web/fetch/request.js";
import { toRequestUrl } from "../web/fetch/request-init.js";
import { isResponse, stateOf } from "../web/fetch/response.js";
import { runToCompletion } from "./background-context.js";
import { enter, handlers } from "./call.js";
import { env } from "./handlers.js";
import { describeException } from "./stack-trace.js";
import { reportRejections } from "./uncaught.js";

/** @typedef {{ method: string, path: string, body: string | null }} WarmUpRequest */

/** No real request has this host, so a handler can recognize it. */
const HOST = "warm-up.invalid";

/**
 * Runs the handler as far as it gets without a host.
 * @param {WarmUpRequest} request
 * @param {string} entry
 * @returns {string | undefined} What has gone wrong, unless the run is tainted.
 */
export function runWarmUp(request, entry) {
  if (!handlers?.fetch) return "has no handler: the default export has no method fetch";
  const work = runToCompletion((context) => handle(request, enter(context)));
  work.catch(() => {});
  // Runs the microtasks.
  host.importNow(entry);
  reportRejections();

  const [state, reason] = host.promiseState(work);
  if (state === "pending") return "waits for a promise that never settles";
  return state === "rejected" ? describeFailure(reason) : undefined;
}

/** The handler has not thrown, but what it has returned shows that it did not do its work. */
class UnexpectedResult extends Error {}

/**
 * @param {WarmUpRequest} request
 * @param {object} context
 */
async function handle({ method, path, body }, context) {
  const list = ["host", HOST];
  if (body !== null) list.push("content-type", "application/json", "content-length", `${host.encodeText(body).length}`);
  const url = toRequestUrl(`https://${HOST}${path}`);
  const request = new Request(FROM_STATE, { method, url, list, body: body === null ? null : new Body(body) });

  const response = await handlers?.fetch?.(request, env, context);
  if (!isResponse(response)) throw new UnexpectedResult("does not return a Response");
  // Frameworks turn exceptions into 500.
  const { status, body: content } = stateOf(response);
  if (status === 404 || status === 405 || status >= 500) throw new UnexpectedResult(`gets the status ${status}`);
  // A response that is in memory stays usable, because calls may return it too.
  if (content instanceof Body && content.content === undefined) await response.bytes();
}

/** @param {unknown} reason */
function describeFailure(reason) {
  if (reason instanceof UnexpectedResult) return reason.message;
  const [message, frame] = describeException(reason).split("\n    ");
  return `throws ${message.replaceAll("\n", " ")}${frame ? ` ${frame}` : ""}`;
}
