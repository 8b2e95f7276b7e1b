// Builds elements. Strings always become text nodes, so data is never parsed as HTML.

/**
 * An element. Attributes that are functions become listeners; `false` and `undefined` are left out.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | number | boolean | undefined | ((event: any) => void)>} attributes
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") element.addEventListener(name.replace(/^on/, ""), value);
    else if (value !== false && value !== undefined) element.setAttribute(name, value === true ? "" : String(value));
  }
  element.append(...flatten(children));
  return element;
}

/** @type {(child: Child) => (Node | string)[]} */
function flatten(child) {
  if (Array.isArray(child)) return child.flatMap(flatten);
  if (child === null || child === undefined || child === false) return [];
  return [child instanceof Node ? child : String(child)];
}

/**
 * Replaces the content of an element. The focus moves to the new control with the same name.
 * @param {HTMLElement} parent
 * @param {Child[]} children
 */
export function fill(parent, ...children) {
  const focused = document.activeElement;
  const hadFocus = focused && parent.contains(focused);
  parent.replaceChildren(...flatten(children));
  if (!hadFocus) return;
  const nameOf = (/** @type {Element} */ control) => control.ariaLabel ?? control.textContent;
  const twin = [...parent.querySelectorAll("a, button")].find((control) => nameOf(control) === nameOf(focused));
  parent.tabIndex = -1;
  (twin instanceof HTMLElement ? twin : parent).focus({ preventScroll: true });
}

/** An element of `index.html`. @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
