// The addresses of functions, the certificates of hosts, and the grants of hosts and streams.

import { form } from "../actions.js";
import { change, get, getChosen, token } from "../api.js";
import { h } from "../dom.js";
import { chosenNamespace, fullName, functionOf, isChosen, time } from "../format.js";
import { badge, below, card, field, functionLink, heading, loaded, table, textInput } from "../widgets.js";
import { requestCards } from "./requests.js";

/** As in the alert `OnrushDomainCertificateExpires`. */
const EXPIRING_MS = 7 * 86_400_000;

/** @typedef {Pick<Route, "function" | "namespace" | "path"> & Partial<Route> & {kind: string}} Address */

/** @param {PageContext} context */
export function routesPage(context) {
  const { signal } = context;
  return [
    heading("Routes"),
    requestCards(context),
    card("Addresses", addressList(signal)),
    card("Purge the cache", purgeForm()),
    card(
      "Certificates",
      loaded(signal, () => readCertificates(signal), certificateTable, 10_000),
    ),
    loaded(signal, () => getChosen("hosts", signal), grants),
    loaded(signal, () => getChosen("streams", signal), streamGrants),
  ];
}

function purgeForm() {
  const kinds = Object.entries({ urls: "URL", prefixes: "Prefix", tags: "Tag", functions: "Function" });
  const kind = h(
    "select",
    {},
    kinds.map(([value, label]) => h("option", { value }, label)),
  );
  const item = textInput({ required: true });
  const namespace = textInput({ required: true, value: chosenNamespace() || "default" });
  const purge = async () => {
    const target = `cache/purge?namespace=${encodeURIComponent(namespace.value.trim())}`;
    const { unconfirmed } = await change("POST", target, { [kind.value]: [item.value.trim()] });
    if (unconfirmed.length === 0) return "Purged on all nodes.";
    return `Purged, except on ${unconfirmed.join(", ")}. These nodes catch up when they are in contact again.`;
  };
  return form("Purge", purge, field("Purge by", kind), field("Value", item), field("In namespace", namespace));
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

/** @param {{stream: string, namespace: string}[]} streams */
const streamGrants = (streams) =>
  streams.length > 0 &&
  card(
    "Granted streams",
    table(
      streams,
      [
        { title: "NATS stream", cell: ({ stream }) => stream },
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
        // Webhooks are served on every host, and senders trust only the certificate of a public one.
        host: routes.find(({ namespace, host }) => namespace === hook.namespace && host && host[0] !== "*")?.host,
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
