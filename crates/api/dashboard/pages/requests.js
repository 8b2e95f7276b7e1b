// The requests of the last hour by route and status, their most frequent values, and how often the cache has answered.

import { get, search } from "../api.js";
import { barChart, marked, sum } from "../chart.js";
import { h } from "../dom.js";
import { chosenNamespace, fullName, number, parseName, percent, shortName, time } from "../format.js";
import { below, card, facts, hint, link, loaded, table } from "../widgets.js";

const MAX_ROWS = 20;

const PERIODS = { second: "Last 5 minutes", minute: "Last hour" };

/** The classes of statuses with their colours, from the base of a bar to its top. */
const TONES = { "1xx": "", "2xx": "", "3xx": "good", "4xx": "warn", "5xx": "bad", cancelled: "faint" };

/** The lists of frequent values. */
const TOP_TITLES = {
  paths: "Paths",
  referrers: "Referrers",
  clients: "Clients",
  errors: "Errors",
  failed_paths: "Failed paths",
};

/** The cache results that needed a call. @type {Record<string, string>} */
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

/** The requests of the route in the page's address, or of all in the chosen namespace. @param {PageContext} context */
export function requestCards({ argument, query, signal }) {
  /** @type {string} */
  const interval = query.get("interval") === "minute" ? "minute" : "second";
  const selected = argument ? parseName(argument) : { namespace: chosenNamespace() };
  const href = (/** @type {string} */ route, to = interval) => `#/routes/${route}?interval=${to}`;
  const periods = Object.entries(PERIODS).map(([to, title]) =>
    h("a", { href: href(argument, to), class: "button", "aria-current": to === interval && "true" }, title),
  );
  const draw = (/** @type {RouteStats} */ stats) => [
    card(
      argument ? `Requests of ${shortName(argument)}` : "Requests",
      h("div", { class: "row" }, periods, argument && link(href(""), "All routes")),
      classesOf(stats).length ? [requestChart(stats, interval), routeTable(stats, href)] : hint("No requests."),
      stats.truncated && hint("Too many routes had requests, so quiet ones may be missing."),
      stats.missing_nodes.length > 0 && hint(`The requests of ${stats.missing_nodes.join(", ")} are missing.`),
    ),
    topCard(stats, href),
    cacheCard(stats.routes),
  ];
  const read = () => get(`stats/routes${search({ interval, ...selected })}`, signal);
  return loaded(signal, read, draw, interval === "second" ? 2000 : 10_000);
}

/** The classes that have occurred. @param {RouteStats} stats */
const classesOf = ({ requests }) => Object.entries(TONES).filter(([name]) => requests[name]?.some(Boolean));

/** @param {RouteStats} stats @param {string} interval */
function requestChart(stats, interval) {
  const layers = classesOf(stats).map(([name, tone]) => ({ name, tone, counts: stats.requests[name] }));
  const totals = layers[0].counts.map((_, index) => sum(layers.map(({ counts }) => counts[index])));
  const startOf = (/** @type {number} */ index) =>
    time(stats.start_ms + index * stats.interval_ms).slice(-8, interval === "minute" ? -3 : undefined);
  return [
    facts({
      Requests: marked(sum(totals), ""),
      ...Object.fromEntries(layers.map(({ name, tone, counts }) => [name, marked(sum(counts), tone)])),
      [`Busiest ${interval}`]: number(Math.max(...totals)),
    }),
    barChart(`Requests by ${interval}`, layers, startOf),
  ];
}

/** @param {RouteStats} stats @param {(route: string) => string} href */
function routeTable(stats, href) {
  const total = (/** @type {RouteTotals} */ route) => sum(Object.values(route.requests));
  const routes = stats.routes.toSorted((a, b) => total(b) - total(a));
  /** @type {Column<RouteTotals>[]} */
  const columns = [
    { title: "Route", cell: (route) => link(href(fullName(route)), shortName(fullName(route))) },
    { title: "Requests", class: "number", cell: (route) => number(total(route)) },
    ...classesOf(stats).map(([name, tone]) => ({
      title: name,
      class: tone === "bad" || tone === "warn" ? "number" : "number minor",
      cell: (/** @type {RouteTotals} */ { requests }) => number(requests[name] ?? 0),
    })),
    { title: "Hit rate", class: "number minor", cell: (route) => percent(cacheResults([route]).hitRate) },
  ];
  return [
    table(routes.slice(0, MAX_ROWS), columns, "", "numbers"),
    routes.length > MAX_ROWS && hint(`These are the busiest ${MAX_ROWS} of ${routes.length} routes.`),
  ];
}

/**
 * The values are from clients, so they are never links.
 * @param {RouteStats} stats
 * @param {(route: string) => string} href
 */
function topCard({ top, routes }, href) {
  const lists = Object.entries(TOP_TITLES).filter(([kind]) => top[kind]?.length);
  const tables = lists.map(([kind, title]) =>
    table(
      top[kind],
      [
        { title, cell: ({ route, value }) => [value, routes.length > 1 && below(link(href(route), shortName(route)))] },
        { title: "Requests", class: "number", cell: ({ requests }) => number(requests) },
      ],
      "",
      "numbers",
    ),
  );
  const remark = hint("Estimated from samples under load. Queries are left out, and … hides possible credentials.");
  return lists.length > 0 && card("Most frequent", h("div", { class: "lists" }, tables), remark);
}

/** @param {RouteTotals[]} routes */
function cacheResults(routes) {
  const total = sum(routes.flatMap(({ cache }) => Object.values(cache)));
  const misses = Object.entries(MISS_REASONS)
    .map(([result, reason]) => ({ reason, count: sum(routes.map(({ cache }) => cache[result] ?? 0)) }))
    .filter(({ count }) => count > 0)
    .sort((a, b) => b.count - a.count);
  return { total, misses, hitRate: total ? 1 - sum(misses.map(({ count }) => count)) / total : null };
}

/** @param {RouteTotals[]} routes */
function cacheCard(routes) {
  const { total, misses, hitRate } = cacheResults(routes);
  if (!total) return card("Cache", hint("No reply on a route with `cache` or `coalesce` in this period."));
  return card(
    "Cache",
    facts({ "Hit rate": h("b", {}, percent(hitRate)), "Replies on routes with cache or coalesce": number(total) }),
    table(
      misses,
      [
        { title: "Reason for a miss", class: "prose", cell: ({ reason }) => reason },
        { title: "Requests", class: "number", cell: ({ count }) => number(count) },
        { title: "Share", class: "number", cell: ({ count }) => percent(count / total) },
      ],
      "No request has needed a call.",
    ),
  );
}
