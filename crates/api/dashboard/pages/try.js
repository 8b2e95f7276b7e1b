// Calls a function and explains the call.

import { form, navigate } from "../actions.js";
import { check, pathOf, search, send } from "../api.js";
import { fill, h } from "../dom.js";
import { fullName, parseName, timeOfId } from "../format.js";
import { body, headerList, phases } from "../reply.js";
import {
  badge,
  card,
  facts,
  failure,
  field,
  functionField,
  heading,
  hint,
  option,
  panel,
  textInput,
} from "../widgets.js";
import { callLog } from "./log-lines.js";

const METHODS = ["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"];

/** @param {PageContext} context */
export function tryPage({ argument, signal }) {
  const chosen = functionField(signal, argument);
  const version = textInput({ placeholder: "latest" });
  const method = h(
    "select",
    {},
    METHODS.map((name) => h("option", {}, name)),
  );
  const path = textInput({ value: "/" });
  const headers = h("textarea", { rows: 3, spellcheck: "false", placeholder: "content-type: application/json" });
  const text = h("textarea", { rows: 3, spellcheck: "false" });
  const file = h("input", { type: "file" });
  const isAsync = h("input", { type: "checkbox" });
  const outcome = h("div", { tabindex: -1 });
  let shown = new AbortController();
  signal.addEventListener("abort", () => shown.abort());
  for (const control of [text, file]) {
    control.addEventListener("input", () => method.value === "GET" && (method.value = "POST"));
  }

  const call = async () => {
    shown.abort();
    shown = new AbortController();
    fill(outcome);
    const name = fullName(parseName(chosen.input.value.trim()));
    const qualifier = version.value.trim();
    const query = { method: method.value, path: path.value };
    /** @type {RequestInit} */
    const request = {
      method: "POST",
      headers: parseHeaders(headers.value),
      body: file.files?.[0] ?? (text.value || null),
      signal: shown.signal,
      // The function neither sees the cookies of this host nor sets any.
      credentials: "omit",
    };
    if (isAsync.checked) {
      const target = `calls${search({ ...query, function: qualifier ? `${name}@${qualifier}` : name })}`;
      return navigate(`#/calls/${(await check(await send(target, request))).headers.get("x-call-id")}`);
    }
    const startMs = performance.now();
    const response = await send(`${pathOf(name)}/invoke${search({ ...query, qualifier })}`, request);
    fill(outcome, await explain(response, name, startMs, shown.signal));
    outcome.focus();
  };
  return [
    heading("Try a function"),
    panel(
      form(
        "Call",
        call,
        h(
          "div",
          { class: "row" },
          chosen.element,
          field("Version or alias", version),
          field("Method", method),
          field("Path", path),
        ),
        h("div", { class: "row" }, field("Headers, one per line", headers), field("Body", text)),
        field("Or a file as the body", file),
        option("Asynchronously", isAsync),
      ),
    ),
    outcome,
  ];
}

/** @param {string} text */
function parseHeaders(text) {
  const headers = new Headers();
  for (const line of text.split("\n").filter((line) => line.trim())) {
    const [, name, value] = line.match(/^\s*([\w!#$%&'*+.^`|~-]+):([ -~]*)$/) ?? [];
    if (!name) throw new Error(`Invalid header "${line}": expected NAME: VALUE in ASCII.`);
    headers.append(name, value);
  }
  return headers;
}

/**
 * @param {Response} response
 * @param {string} name
 * @param {number} startMs of `performance.now()`
 * @param {AbortSignal} signal
 * @returns {Promise<Child>}
 */
async function explain(response, name, startMs, signal) {
  if (response.type === "opaqueredirect") {
    return card("Reply", hint("The reply is a redirect, which browsers hide from pages. `onrush invoke` shows it."));
  }
  const { headers, status } = response;
  const id = headers.get("x-onrush-invocation");
  // Without an id, the API has refused the request. With one, even a 401 is the function's own.
  if (!id) await check(response);
  const origin = headers.get("x-onrush-error-origin");
  const error =
    origin &&
    (await response
      .clone()
      .json()
      .catch(() => null));
  return [
    card(
      "Reply",
      facts({
        Status: badge(String(status), status < 400 ? "good" : "bad"),
        Node: headers.get("x-onrush-node"),
        "Failed side": origin,
        Call: id && h("code", {}, id),
      }),
      error?.message ? failure(`${error.code}: ${error.message}`) : await body(response, "reply", signal),
      headerList([...headers]),
    ),
    headers.has("server-timing") && card("Phases", phases(headers.get("server-timing") ?? "")),
    id && error?.code !== "not_found" && card("Log", callLog(signal, name, id, [spanOf(id, startMs)])),
  ];
}

/** When a call ran, by the cluster's clock. @type {(id: string, startMs: number) => Span} */
function spanOf(id, startMs) {
  const fromMs = timeOfId(id);
  return { fromMs, toMs: fromMs + performance.now() - startMs };
}
