// Buttons and forms that change something: confirmation, progress and outcome.

import { messageOf } from "./api.js";
import { byId, fill, h } from "./dom.js";
import { field, textInput } from "./widgets.js";

const NOTICE_MS = 8000;
let noticeTimer = 0;

const clearNotice = () => fill(byId("notice"));

/** Tells the outcome of an action. A failure stays until it is dismissed. @param {string} text */
function notify(text, isFailure = false) {
  const dismiss = h("button", { type: "button", onclick: clearNotice }, "Dismiss");
  fill(byId("notice"), h("div", { class: isFailure && "failure" }, h("span", {}, text), dismiss));
  clearTimeout(noticeTimer);
  if (!isFailure) noticeTimer = setTimeout(clearNotice, NOTICE_MS);
}

/**
 * Asks before a change. Escape and the default button decline.
 * @param {string} verb
 * @param {Question} question
 * @returns {Promise<boolean>}
 */
export function confirm(verb, { title, text, typed }) {
  const input = textInput();
  const accept = h("button", { class: "primary", disabled: Boolean(typed) }, verb);
  input.addEventListener("input", () => (accept.disabled = input.value !== typed));
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    dialog.close("accepted");
  };
  const dialog = h(
    "dialog",
    { "aria-labelledby": "question", "aria-describedby": "consequence" },
    h(
      "form",
      { onsubmit },
      h("h2", { id: "question" }, title),
      h("p", { id: "consequence" }, text),
      typed && field(`Type ${typed} to confirm`, input),
      h("div", { class: "row" }, h("button", { type: "button", onclick: () => dialog.close() }, "Back"), accept),
    ),
  );
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(dialog.returnValue === "accepted");
    });
  });
}

/** @typedef {() => Promise<string | void> | string | void} Work Returns what to tell the user. */

/**
 * Runs one piece of work at a time. `disabled` would drop the focus.
 * @param {HTMLElement} control
 * @param {Work} work
 */
async function perform(control, work) {
  if (control.ariaDisabled) return;
  control.ariaDisabled = "true";
  clearNotice();
  try {
    const outcome = await work();
    if (outcome) notify(outcome);
  } catch (error) {
    const hasLeftPage = error instanceof DOMException && error.name === "AbortError";
    if (!hasLeftPage) notify(`${control.ariaLabel ?? control.textContent}: ${messageOf(error)}`, true);
  }
  control.ariaDisabled = null;
}

/**
 * A button. The API decides what the token allows, so no button is disabled in advance.
 * @param {string} verb
 * @param {string} subject completes the name for screen readers
 * @param {Work} work
 * @param {Question} [question]
 */
export function action(verb, subject, work, question) {
  const button = h("button", { type: "button", "aria-label": `${verb} ${subject}` }, verb);
  button.addEventListener("click", async () => {
    if (button.ariaDisabled || (question && !(await confirm(verb, question)))) return;
    await perform(button, work);
  });
  return button;
}

/** @param {string} verb @param {Work} work @param {Child[]} fields */
export function form(verb, work, ...fields) {
  const submit = h("button", { class: "primary" }, verb);
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    perform(submit, work);
  };
  return h("form", { class: "row", onsubmit }, fields, submit);
}

/** @param {string} hash */
export function navigate(hash) {
  location.hash = hash;
}
