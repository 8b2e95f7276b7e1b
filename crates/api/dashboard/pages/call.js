// One asynchronous call: its state, attempts, reply and log.

import { ApiError, check, get, path, send } from "../api.js";
import { fill, h } from "../dom.js";
import { time } from "../format.js";
import { body } from "../reply.js";
import { badge, card, facts, failure, functionLink, heading, hint, loaded, table } from "../widgets.js";
import { callLog } from "./log-lines.js";
import { callControls, functionOf } from "./queues.js";

/** @param {PageContext} context */
export function callPage({ argument: id, signal }) {
  const target = path`calls/${id}`;
  const read = () =>
    get(target, signal).catch((error) => {
      if (error instanceof ApiError && error.code === "not_found") return null;
      throw error;
    });
  const draw = (/** @type {AsyncCall | null} */ call) => {
    if (!call) {
      return card(
        "No such call",
        hint(
          "It has expired, was purged, or was not asynchronous. " +
            "To find the lines of any call, filter the log of its function by the id.",
        ),
      );
    }
    return [
      card("State", summary(call), h("div", { class: "row" }, callControls(call))),
      call.failures &&
        card(
          "Failed attempts",
          table(
            call.failures,
            [
              { title: "Ended", cell: ({ at_ms }) => time(at_ms) },
              { title: "Error", class: "prose", cell: ({ why }) => why },
            ],
            "",
          ),
        ),
      call.ended_ms && call.status ? card("Reply", result(target, signal)) : null,
      card("Log", callLog(signal, functionOf(call), call.id)),
    ];
  };
  return [heading(["Call ", h("code", {}, id)]), loaded(signal, read, draw, 2000)];
}

/** @param {AsyncCall} call */
const summary = (call) =>
  facts({
    State: badge(call.state),
    Function: functionLink(functionOf(call)),
    Attempts: call.attempts,
    Accepted: time(call.accepted_ms),
    "Next attempt": call.due_ms ? time(call.due_ms) : null,
    Ended: call.ended_ms ? time(call.ended_ms) : null,
    Status: call.status,
    Reason: call.reason?.replaceAll("_", " "),
    "Last error": call.why,
  });

/** @param {string} target @param {AbortSignal} signal */
function result(target, signal) {
  const block = h("div");
  const read = async () => {
    const response = await send(`${target}/result`, { signal });
    if (response.type === "opaqueredirect") return hint("The reply is a redirect. `onrush result ID` shows it.");
    // With this header, any status is that of the function.
    return body(response.headers.has("x-onrush-call-state") ? response : await check(response), "reply", signal);
  };
  read().then(
    (content) => fill(block, content),
    (error) => fill(block, failure(error.message)),
  );
  return block;
}
