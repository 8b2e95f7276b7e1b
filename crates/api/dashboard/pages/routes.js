// The addresses of functions, how often the cache answers, and the certificates and grants of hosts.

import { check, get, getChosen, send, token } from "../api.js";
import { h } from "../dom.js";
import { chosenNamespace, fullName, functionOf, isChosen, number, percent, time } from "../format.js";
import { badge, below, card, functionLink, heading, hint, loaded, panel, table } from "../widgets.js";

/** As in the alert `OnrushDomainCertificateExpires`. */
const EXPIRING_MS = 7 * 86_400_000;

/** @typedef {Pick<Route, "function" | "namespace" | "path"> & Partial<Route> & {kind: string}} Address */

/** @param {PageContext} context */
export const routesPage = ({ signal }) => [
  heading("Routes"),
  panel(addressList(signal)),
  card("Cache", loaded(signal, cacheReader(signal), cacheTable, 5_000)),
  card(
    "Certificates",
    loaded(signal, () => readCertificates(signal), certificateTable, 10_000),
  ),
  loaded(signal, () => getChosen("hosts", signal), grants),
];

/** The results of `onrush_gateway_cache_requests_total` that needed a call. @type {Record<string, string>} */
const MISS_REASONS = {
  "new-url": "Nothing is stored for the URL. Set drop-query for tracking parameters, and ttl for a lifetime",
  cookie: 'The request has cookies. If the reply does not depend on them, set cookies = "drop"',
  authorization: "The request has credentials",
  "not-storable": "The reply sets a cookie, is private, or is too large",
  expired: "The stored reply has expired. stale-while-revalidate hides this",
  vary: "Another value of a header in Vary",
  method: "The method is not GET or HEAD",
  request: "The client demands a new reply",
  "no-cache": "The route only coalesces",
  bypass: "A range, a precondition or a body",
};

/** This node's counts: the new ones if there are any, else all. @param {AbortSignal} signal */
function cacheReader(signal) {
  /** @type {Record<string, number> | undefined} */
  let first;
  return async () => {
    const text = await (await check(await send("../metrics", { signal }))).text();
    const lines = text.matchAll(/^onrush_gateway_cache_requests_total\{result="([a-z-]+)"\} (\S+)$/gm);
    const all = [...lines].map(([, result, count]) => ({ result, count: Number(count) }));
    first ??= Object.fromEntries(all.map(({ result, count }) => [result, count]));
    const recent = all.map(({ result, count }) => ({ result, count: count - (first?.[result] ?? 0) }));
    const isRecent = recent.some(({ count }) => count > 0) && recent.every(({ count }) => count >= 0);
    return { isRecent, rows: (isRecent ? recent : all).filter(({ count }) => count > 0) };
  };
}

/** @param {{isRecent: boolean, rows: {result: string, count: number}[]}} counts */
function cacheTable({ isRecent, rows }) {
  const sum = (/** @type {typeof rows} */ some) => some.reduce((total, { count }) => total + count, 0);
  const total = sum(rows);
  if (!total) return hint("This node's gateway has had no request on a route with `cache` or `coalesce`.");
  const misses = rows.filter(({ result }) => result in MISS_REASONS).sort((a, b) => b.count - a.count);
  const period = isRecent ? "since this page was opened" : "since it started";
  return [
    h(
      "p",
      {},
      h("strong", {}, `Hit rate ${percent(1 - sum(misses) / total)}`),
      ` of ${number(total)} requests to this node's gateway ${period}, in all namespaces.`,
    ),
    table(
      misses,
      [
        { title: "Reason for a miss", class: "prose", cell: ({ result }) => MISS_REASONS[result] },
        { title: "Requests", class: "number", cell: ({ count }) => number(count) },
        { title: "Share", class: "number", cell: ({ count }) => percent(count / total) },
      ],
      "No request has needed a call.",
    ),
  ];
}

/** Those of the chosen namespace. A valid one can be `expiring`. @param {AbortSignal} signal */
export async function readCertificates(signal) {
  /** @type {[Cluster, Route[]]} */
  const [{ certificates = [] }, routes] = await Promise.all([get("cluster", signal), getChosen("routes", signal)]);
  return certificates
    .filter(({ host }) => !chosenNamespace() || routes.some((route) => route.host === host))
    .map((it) =>
      it.state === "valid" && (it.expires_ms ?? 0) - Date.now() < EXPIRING_MS ? { ...it, state: "expiring" } : it,
    );
}

/** @param {Certificate[]} certificates */
const certificateTable = (certificates) =>
  table(
    certificates,
    [
      { title: "Host", cell: ({ host }) => host },
      { title: "State", cell: ({ state }) => badge(state) },
      { title: "Expires", cell: ({ expires_ms }) => time(expires_ms) },
      {
        title: "Reason",
        class: "prose",
        cell: ({ reason, error, retry_ms }) => [
          reason ?? error ?? "–",
          retry_ms && below(`next order: ${time(retry_ms)}`),
        ],
      },
    ],
    "None. With `[tune.acme] enabled = true`, the hosts of routes get certificates.",
  );

/** @param {{host: string, namespace: string}[]} hosts */
const grants = (hosts) =>
  hosts.length > 0 &&
  card(
    "Granted hosts",
    table(
      hosts,
      [
        { title: "Host", cell: ({ host }) => host },
        { title: "Namespace", cell: ({ namespace }) => namespace },
      ],
      "",
    ),
  );

/** Routes and webhooks. @param {AbortSignal} signal @param {string} [name] only of this function, and its name */
export function addressList(signal, name) {
  const read = async () => {
    /** @type {[Cluster, Route[], Trigger[]]} */
    const [cluster, routes, triggers] = await Promise.all([
      get("cluster", signal),
      get("routes", signal),
      get("triggers", signal),
    ]);
    /** @type {(prefix: string, full: string) => string} */
    const pathFor = (prefix, full) => `/${prefix}/${full.replace(/\.default$/, "")}`;
    const webhooks = triggers.filter(({ kind }) => kind === "webhook");
    /** @type {Address[]} */
    const all = [
      ...routes.map((route) => ({ ...route, kind: `route ${route.name}` })),
      ...webhooks.map((hook) => ({
        ...hook,
        kind: "webhook",
        methods: ["POST"],
        path: pathFor("webhook", fullName(hook)),
      })),
    ];
    const rows = all.filter((row) => (name ? functionOf(row) === name : isChosen(row)));
    if (name) rows.push({ kind: "by name", function: "", namespace: "", path: pathFor("function", name) });
    const usable = cluster.nodes.filter((node) => node.gateway && node.alive);
    const gateway = (usable.find(({ id }) => id === cluster.answered_by) ?? usable[0])?.gateway ?? "";
    return { rows, gateway, hasCertificates: Boolean(cluster.certificates?.some((it) => it.expires_ms)) };
  };
  return loaded(signal, read, ({ rows, gateway, hasCertificates }) => {
    /** @type {Column<Address>[]} */
    const columns = [
      { title: "Address", class: "prose", cell: (row) => address(row, gateway, schemeOf(hasCertificates)) },
      {
        title: "Kind",
        cell: ({ kind, qualifier = "latest" }) => [kind, qualifier !== "latest" && below(`to @${qualifier}`)],
      },
      { title: "Methods", cell: ({ methods }) => methods?.join(", ") || "all" },
      { title: "Filters", cell: ({ filters }) => filters?.map((filter) => filter.use).join(", ") || "–" },
    ];
    if (!name) columns.splice(1, 0, { title: "Function", cell: (row) => functionLink(functionOf(row)) });
    return table(rows, columns, "No routes yet. Add `[[route]]` to `onrush.toml` and run `onrush up`.");
  });
}

/** The API does not name the gateway's scheme, and a tunnel or proxy hides it. @param {boolean} hasCertificates */
function schemeOf(hasCertificates) {
  if (hasCertificates || token()) return "https:";
  return location.pathname === "/ui/" ? location.protocol : "";
}

/** A link if a browser can open it. @param {Address} row @param {string} gateway @param {string} scheme */
function address({ host, path, methods = [] }, gateway, scheme) {
  const port = gateway.match(/:(?!80$|443$)\d+$/)?.[0] ?? "";
  const origin = `${scheme && `${scheme}//`}${host ? host + port : gateway}`;
  const text = h("code", {}, origin + path);
  const href = origin + path.replace(/\{\*\w*\}$/, "");
  const opens = scheme && gateway && !/[{*]/.test(href) && (!methods.length || methods.includes("GET"));
  return opens ? h("a", { href, target: "_blank", rel: "noreferrer" }, text) : text;
}
