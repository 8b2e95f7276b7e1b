// Stores, with their keys and objects.

import { action, confirm, form, navigate } from "../actions.js";
import { change, check, get, path, search, send } from "../api.js";
import { fill, h } from "../dom.js";
import { bytes, fullName, shortName, time } from "../format.js";
import { body } from "../reply.js";
import { card, field, heading, hint, link, loaded, pager, table, textInput } from "../widgets.js";

/** @param {PageContext} context */
export function storesPage({ signal }) {
  const name = textInput({ required: true, placeholder: "name.namespace" });
  return [
    heading("Stores"),
    h(
      "div",
      { class: "card" },
      loaded(signal, () => listStores(signal), storeTable),
    ),
    h(
      "div",
      { class: "card" },
      form("Open", () => navigate(path`#/stores/${name.value.trim()}`), field("Another store", name)),
      hint("Listed are the stores that have keys, and those that a function names. Open others by their name."),
    ),
  ];
}

/** The API lists only stores with keys, so those that functions name are added. @param {AbortSignal} signal */
async function listStores(signal) {
  /** @type {[Store[], DeployedFunction[]]} */
  const [withKeys, functions] = await Promise.all([get("stores", signal), get("functions", signal)]);
  const named = functions.flatMap(({ stores, namespace }) =>
    stores.map((name) => ({ name, namespace, keys: 0, bytes: 0 })),
  );
  const byName = new Map([...named, ...withKeys].map((store) => [fullName(store), store]));
  return [...byName.values()].sort((a, b) => (fullName(a) < fullName(b) ? -1 : 1));
}

/** @param {Store[]} stores */
const storeTable = (stores) =>
  table(
    stores,
    [
      { title: "Store", cell: (store) => link(`#/stores/${fullName(store)}`, shortName(fullName(store))) },
      { title: "Keys", class: "number", cell: (store) => store.keys },
      { title: "Their size", class: "number", cell: (store) => bytes(store.bytes) },
    ],
    "No stores yet. A store begins with its first key: `onrush kv set KEY VALUE`.",
    "numbers",
  );

/** @param {PageContext} context */
export function storePage(context) {
  const { argument: store, query } = context;
  const prefix = textInput({ type: "search", value: query.get("prefix") ?? "" });
  const viewer = h("div", { tabindex: -1 });
  const key = textInput({ required: true });
  const value = textInput();
  const objectKey = textInput({ placeholder: "the name of the file" });
  const file = h("input", { type: "file", required: true });
  const upload = () => file.files?.[0] && put("objects", store, objectKey.value || file.files[0].name, file.files[0]);
  return [
    heading(`Store ${shortName(store)}`),
    h(
      "div",
      { class: "card" },
      form("Filter", () => navigate(`#/stores/${store}${search({ prefix: prefix.value })}`), field("Prefix", prefix)),
    ),
    viewer,
    card(
      "Keys",
      entries("keys", context, viewer),
      form("Set", () => put("keys", store, key.value, value.value), field("Key", key), field("Value", value)),
    ),
    card(
      "Objects",
      entries("objects", context, viewer),
      form("Upload", upload, field("File", file), field("Key of the object", objectKey)),
    ),
  ];
}

/**
 * Asks before it overwrites.
 * @param {string} kind
 * @param {string} store
 * @param {string} key
 * @param {string | File} content
 */
async function put(kind, store, key, content) {
  const target = path`${kind}/${store}/${key}`;
  const exists = (await send(target, { method: "HEAD" })).ok;
  if (exists && !(await confirm("Replace", { title: `Replace ${key}?`, text: "Its present content is lost." }))) return;
  await change("PUT", target, content);
  return `${key} is stored.`;
}

/**
 * @param {"keys" | "objects"} kind
 * @param {PageContext} context
 * @param {HTMLElement} viewer
 */
function entries(kind, { argument: store, query, signal }, viewer) {
  const prefix = query.get("prefix");
  const controls = (/** @type {StoreEntry} */ { key }) => {
    const target = () => path`${kind}/${store}/${key}`;
    const view = async () => {
      const response = await check(await send(target(), { signal }));
      fill(viewer, card(key, await body(response, key.split("/").pop() || "value", signal)));
      viewer.focus();
    };
    const remove = () => change("DELETE", target()).then(() => `${key} is deleted.`);
    return [
      action("View", key, view),
      action("Delete", key, remove, { title: `Delete ${key}?`, text: "This cannot be undone." }),
    ];
  };
  const draw = (/** @type {Record<typeof kind, StoreEntry[]> & {more: boolean}} */ page) => [
    table(
      page[kind],
      [
        { title: "Key", class: "prose", cell: ({ key }) => h("code", {}, key) },
        { title: "Size", cell: ({ size }) => bytes(size) },
        { title: "Expires", cell: ({ expires_ms }) => (expires_ms ? time(expires_ms) : "never") },
        { title: "Actions", class: "actions", cell: controls },
      ],
      prefix ? `No ${kind} with this prefix.` : `No ${kind} yet. Add one below.`,
    ),
    pager(
      query.has(kind) && `#/stores/${store}${search({ prefix })}`,
      page.more && `#/stores/${store}${search({ prefix, [kind]: page[kind].at(-1)?.key })}`,
    ),
  ];
  const list = path`${kind}/${store}` + search({ prefix, after: query.get(kind), limit: "25" });
  return loaded(signal, () => get(list, signal), draw);
}
