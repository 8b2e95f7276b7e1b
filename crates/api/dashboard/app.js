// The shell: which page the address means, sign-in, and the state of the connection.

import { events, get, messageOf, search, setToken, token } from "./api.js";
import { byId, fill, h } from "./dom.js";
import { chosenNamespace, time } from "./format.js";
import { live, liveBlock, liveText, watchCluster } from "./live.js";
import { appsPage } from "./pages/apps.js";
import { callPage } from "./pages/call.js";
import { deployPage } from "./pages/deploy.js";
import { functionPage } from "./pages/function.js";
import { functionsPage } from "./pages/functions.js";
import { logsPage } from "./pages/logs.js";
import { nodesPage } from "./pages/nodes.js";
import { overviewPage } from "./pages/overview.js";
import { queuesPage } from "./pages/queues.js";
import { routesPage } from "./pages/routes.js";
import { signInPage } from "./pages/sign-in.js";
import { storePage, storesPage } from "./pages/stores.js";
import { tryPage } from "./pages/try.js";
import { runPage, workflowsPage } from "./pages/workflows.js";
import { setUpTheme } from "./theme.js";
import { failure, heading, link, loaded } from "./widgets.js";

/** Its code is loaded when it is first opened. @param {PageContext} context */
const usagePage = (context) =>
  loaded(
    context.signal,
    () => import("./pages/usage.js"),
    (module) => module.usagePage(context),
  );

/** @type {Map<string, {title: string, page: (context: PageContext) => Child, below?: string}>} */
const ROUTES = new Map(
  Object.entries({
    "": { title: "Overview", page: overviewPage },
    apps: { title: "Applications", page: appsPage },
    routes: { title: "Routes", page: routesPage },
    functions: { title: "Functions", page: (context) => (context.argument ? functionPage : functionsPage)(context) },
    logs: { title: "Calls and logs", page: logsPage },
    calls: { title: "Call", page: callPage, below: "logs" },
    queues: { title: "Queues", page: queuesPage },
    workflows: { title: "Workflows", page: workflowsPage },
    runs: { title: "Run", page: runPage, below: "workflows" },
    stores: { title: "Stores", page: (context) => (context.argument ? storePage : storesPage)(context) },
    nodes: { title: "Nodes", page: nodesPage },
    usage: { title: "Usage", page: usagePage },
    try: { title: "Try", page: tryPage },
    deploy: { title: "Deploy", page: deployPage },
  }),
);

/** Ends when the user has to sign in. */
let session = new AbortController();
/** Ends when the page is left. */
let visit = new AbortController();

const namespaceSwitch = /** @type {HTMLSelectElement} */ (byId("namespace"));
/** @type {string[]} */
let namespaces = [];

function drawNamespaces() {
  const names = [...new Set(["", chosenNamespace(), ...namespaces])].sort();
  // Replacing the options would close an open list.
  if (names.join() !== [...namespaceSwitch.options].map(({ value }) => value).join() || !namespaceSwitch.length) {
    fill(
      namespaceSwitch,
      names.map((value) => h("option", { value }, value || "All namespaces")),
    );
  }
  namespaceSwitch.value = chosenNamespace();
}

/** A namespace exists through what it contains. */
async function readNamespaces() {
  const lists = await Promise.all(["functions", "stores"].map((list) => get(list, session.signal).catch(() => [])));
  namespaces = lists.flat().map(({ namespace }) => namespace);
  drawNamespaces();
}

/** Returns to the screen's list, because a function or call belongs to the previous namespace. */
function switchNamespace() {
  const screen = document.querySelector("nav [aria-current]")?.getAttribute("href") ?? "#/";
  history.replaceState(null, "", `./${search({ namespace: namespaceSwitch.value })}${screen}`);
  route();
}

const focusHeading = () => document.querySelector("h1")?.focus({ preventScroll: true });

/** @param {string} title @param {(signal: AbortSignal) => Child} draw */
function show(title, draw) {
  visit.abort();
  visit = new AbortController();
  document.querySelector("dialog")?.close();
  document.title = `${title} · Onrush · ${location.host}`;
  try {
    fill(byId("page"), h("div", {}, draw(visit.signal)));
  } catch (error) {
    fill(byId("page"), heading(title), failure(messageOf(error)));
  }
}

/** Shows the page of an address such as `#/stores/sessions?prefix=a`. */
function route() {
  if (session.signal.aborted) return;
  const [, name = "", argument = "", query = ""] = location.hash.match(/^#\/([^/?]*)\/?([^?]*)(.*)/) ?? [];
  const found = ROUTES.get(name);
  drawNamespaces();
  for (const item of document.querySelectorAll("nav a")) {
    item.ariaCurrent = item.getAttribute("href") === `#/${found?.below ?? name}` ? "page" : null;
  }
  if (!found) return show("Not found", () => [heading("There is no such page"), link("#/", "Go to the overview")]);
  const context = { argument, query: new URLSearchParams(query) };
  show(argument ? `${argument} · ${found.title}` : found.title, (signal) => found.page({ ...context, signal }));
}

/** @param {typeof live.outage} outage */
function connectionWarning(outage) {
  if (!outage) return null;
  const since = time(outage.sinceMs);
  if (outage.error.code !== "unreachable") {
    return h("p", { class: "failure" }, `No live numbers since ${since}. ${outage.error.message}`);
  }
  const others = live.cluster?.nodes.filter((node) => node.api && node.alive && node.id !== live.cluster?.answered_by);
  const addresses = others
    ?.slice(0, 3)
    .map((node) => node.api)
    .join(", ");
  return h(
    "p",
    { class: "failure" },
    `This node has not answered since ${since}. The page keeps trying.`,
    addresses && ` Other nodes have the same dashboard: ${addresses}.`,
  );
}

function startSession() {
  session = new AbortController();
  watchCluster(session.signal);
  readNamespaces();
  events.addEventListener("changed", readNamespaces, { signal: session.signal });
  const nodeName = () => live.cluster?.nodes.find((node) => node.id === live.cluster?.answered_by)?.name ?? "";
  fill(byId("node"), liveText(nodeName));
  fill(
    byId("connection"),
    liveBlock(() => live.outage, connectionWarning),
  );
  byId("sign-out").hidden = !token();
  document.body.classList.remove("signed-out");
  route();
}

/** The address stays, so the user returns to the same page. @param {string} reason */
function askForToken(reason) {
  if (session.signal.aborted) return;
  session.abort();
  fill(byId("connection"));
  fill(byId("notice"));
  byId("sign-out").hidden = true;
  document.body.classList.add("signed-out");
  show("Sign in", () => signInPage(reason, startSession));
  document.querySelector("input")?.focus();
}

events.addEventListener("unauthenticated", (event) => askForToken(/** @type {CustomEvent} */ (event).detail));
addEventListener("hashchange", () => {
  route();
  scrollTo(0, 0);
  focusHeading();
});
namespaceSwitch.addEventListener("change", switchNamespace);
byId("skip").addEventListener("click", focusHeading);
byId("sign-out").addEventListener("click", () => {
  setToken(null);
  askForToken("");
});
setUpTheme(byId("theme"));
startSession();
