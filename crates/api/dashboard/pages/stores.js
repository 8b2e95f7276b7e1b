// Stores, with their keys and objects, and databases.

import { action, confirm, form, navigate } from "../actions.js";
import { change, check, get, getChosen, path, search, send } from "../api.js";
import { fill, h } from "../dom.js";
import { bytes, duration, fullName, number, parseName, shortName, time } from "../format.js";
import { body } from "../reply.js";
import { card, failure, field, heading, hint, link, loaded, pager, panel, table, textInput } from "../widgets.js";

/** Each of these stores takes a request, because the API does not count objects. */
const MAX_COUNTED_STORES = 30;

const DATABASE_REFRESH_MS = 2000;

/** @param {PageContext} context */
export function storesPage({ signal }) {
  const name = textInput({ required: true, placeholder: "name.namespace" });
  return [
    heading("Stores"),
    panel(loaded(signal, () => listStores(signal), storeTable)),
    panel(
      form("Open", () => navigate(path`#/stores/${name.value.trim()}`), field("Another store", name)),
      hint("Listed are the stores that have keys, and those that a function names. Open others by their name."),
    ),
    card(
      "Databases",
      loaded(signal, () => getChosen("databases", signal), databaseTable, DATABASE_REFRESH_MS),
    ),
  ];
}

/** @param {Database[]} databases */
const databaseTable = (databases) => [
  table(
    databases,
    [
      { title: "Database", cell: (database) => shortName(fullName(database)) },
      { title: "Connections", class: "number", cell: ({ open, connections }) => `${open} of ${connections}` },
      { title: "Waiting", class: "number", cell: ({ waiting }) => number(waiting) },
      { title: "Requests", class: "number", cell: ({ requests }) => number(requests) },
      { title: "Errors", class: "number", cell: ({ errors }) => number(errors) },
      { title: "Mean time", class: "number", cell: ({ mean_ms }) => duration(mean_ms) },
    ],
    "No databases yet. Declare one as `[database.NAME]` in `onrush.toml`.",
    "numbers",
  ),
  databases.map((database) => database.problem && failure(`${fullName(database)}: ${database.problem}`)),
];

/** The API lists only stores with keys, so those that functions name are added. @param {AbortSignal} signal */
async function listStores(signal) {
  /** @type {[Store[], DeployedFunction[]]} */
  const [withKeys, functions] = await Promise.all([getChosen("stores", signal), getChosen("functions", signal)]);
  const named = functions.flatMap(({ stores, namespace }) =>
    stores.map((name) => ({ name, namespace, keys: 0, bytes: 0 })),
  );
  const byName = new Map([...named, ...withKeys].map((store) => [fullName(store), store]));
  const stores = [...byName.values()].sort((a, b) => (fullName(a) < fullName(b) ? -1 : 1));
  const objects = await Promise.all(stores.slice(0, MAX_COUNTED_STORES).map((store) => countObjects(store, signal)));
  return stores.map((store, index) => ({ ...store, objects: objects[index] ?? "–" }));
}

/** @param {Store} store @param {AbortSignal} signal */
async function countObjects(store, signal) {
  /** @type {{objects: StoreEntry[], more: boolean} | null} */
  const page = await get(path`objects/${fullName(store)}?limit=100`, signal).catch(() => null);
  if (!page) return null;
  const size = page.objects.reduce((sum, object) => sum + object.size, 0);
  return page.more ? `over ${page.objects.length}` : amount(page.objects.length, size);
}

/** @param {number} count @param {number} size */
const amount = (count, size) => (count ? `${count} (${bytes(size)})` : "none");

/** @param {(Store & {objects: string})[]} stores */
const storeTable = (stores) =>
  table(
    stores,
    [
      { title: "Store", cell: (store) => link(`#/stores/${fullName(store)}`, shortName(fullName(store))) },
      { title: "Keys", cell: (store) => amount(store.keys, store.bytes) },
      { title: "Objects", cell: (store) => store.objects },
    ],
    "No stores yet. A store begins with its first key: `onrush kv set KEY VALUE`.",
    "numbers",
  );

/** @param {PageContext} context */
export function storePage({ argument, query, signal }) {
  const store = fullName(parseName(argument));
  const context = { argument: store, query, signal };
  const prefix = textInput({ type: "search", value: query.get("prefix") ?? "" });
  const viewer = h("div", { tabindex: -1 });
  const key = textInput({ required: true });
  const value = textInput();
  const objectKey = textInput({ placeholder: "the name of the file" });
  const file = h("input", { type: "file", required: true });
  const upload = () => file.files?.[0] && put("objects", store, objectKey.value || file.files[0].name, file.files[0]);
  return [
    heading(`Store ${shortName(store)}`),
    panel(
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
