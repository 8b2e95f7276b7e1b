// Asks for a token.

import { form } from "../actions.js";
import { setToken } from "../api.js";
import { h } from "../dom.js";
import { failure, field, heading, hint, textInput } from "../widgets.js";

/** @param {string} reason why the last token was refused @param {() => void} onToken */
export function signInPage(reason, onToken) {
  const input = textInput({
    type: "password",
    required: true,
    pattern: "\\s*[!-~]+\\s*",
    title: "A token has no spaces",
  });
  const submit = () => {
    setToken(input.value.trim());
    onToken();
  };
  return h(
    "div",
    { class: "card sign-in" },
    heading("Sign in"),
    reason ? failure(reason) : h("p", {}, "This cluster is private and needs a token."),
    form("Sign in", submit, field("Token", input)),
    hint(
      "The first token is in the file `admin-token` in the data directory of the first node. " +
        "`onrush token create` makes others. The token stays in this tab until you close it.",
    ),
  );
}
