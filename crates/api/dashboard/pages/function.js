// One function: addresses, numbers, releases, versions, aliases, schedules and settings.

import { action, form, navigate } from "../actions.js";
import { change, get, path, pathOf } from "../api.js";
import { dayChart, readDay, tiles } from "../chart.js";
import { h } from "../dom.js";
import { bytes, fullName, parseName, shortName, time } from "../format.js";
import { numbersOfFunction } from "../live.js";
import { engineAdvice, usageCard } from "../usage.js";
import { rollBackTo } from "../versions.js";
import { badge, buttonLink, card, facts, field, heading, hint, loaded, table, textInput } from "../widgets.js";
import { appCard, origin, readApp } from "./apps.js";
import { channelCard } from "./overview.js";
import { addressList } from "./routes.js";
import { samplesCard } from "./samples.js";
import { triggerList } from "./triggers.js";

/** The built-in component, which runs as a function of each namespace. */
const PICTURES = "onrush-pictures";

/** @param {PageContext} context */
export function functionPage({ argument, signal }) {
  const name = fullName(parseName(argument));
  const short = shortName(name);
  if ([PICTURES, "onrush-text"].includes(parseName(name).name))
    return [heading(short), hint("It makes the pictures of this namespace's functions."), usageCard(name)];
  const describe = () => Promise.all([get(pathOf(name), signal), readApp(name, signal)]);
  const remove = async () => {
    await change("DELETE", pathOf(name));
    navigate("#/functions");
    return `${short} is removed.`;
  };
  const text = "All its versions, aliases and schedules are removed with it. This cannot be undone.";
  return [
    heading(
      short,
      buttonLink(`#/try/${name}`, "Try"),
      buttonLink(`#/logs/${name}`, "Logs"),
      buttonLink(`#/queues/${name}`, "Queue"),
      buttonLink(`#/usage/${name}`, "Usage"),
      buttonLink(`#/deploy/${name}`, "Deploy"),
      action("Remove", short, remove, { title: `Remove ${short}?`, text, typed: short }),
    ),
    card("Addresses", addressList(signal, name)),
    card(
      "Last 24 hours",
      loaded(signal, () => readDay(signal, name), dayChart, 15_000),
    ),
    tiles((stats) => numbersOfFunction(name, stats)),
    usageCard(name),
    samplesCard(name, signal),
    channelCard(name),
    loaded(signal, describe, ([described, app]) => [
      described.start_failures && card("Nodes that cannot start it", startFailures(described.start_failures)),
      engineAdvice(name, described),
      described.pictures && usageCard(`${PICTURES}.${described.namespace}`, "Pictures of the namespace"),
      app && appCard(app),
      card("Versions", versions(described, app)),
      card("Settings", settings(described)),
    ]),
    card(
      "Aliases",
      loaded(
        signal,
        () => get(`${pathOf(name)}/aliases`, signal),
        (list) => aliases(name, list),
      ),
      aliasForm(name),
    ),
    card("Schedules and triggers", triggerList(signal, name)),
  ];
}

/** @param {DeployedFunction} described @param {App | undefined} app */
function versions(described, app) {
  const name = fullName(described);
  // A later release that only kept the version has not made it.
  const firstRelease = (/** @type {Version} */ { version, created_ms }) =>
    app?.releases.findLast((it) => it.functions[described.name] === version && it.created_ms - created_ms < 1000);
  const rollBack = (/** @type {Version} */ old) =>
    action("Roll back", `to version ${old.version}`, () => rollBackTo(name, old.version, described.changed_revision), {
      title: `Roll ${shortName(name)} back to version ${old.version}?`,
      text: "A new version gets its code and settings, and takes the calls that name no version.",
    });
  return table(
    described.versions.toReversed(),
    [
      { title: "Version", cell: ({ version }) => [`${version} `, version === described.version && badge("newest")] },
      { title: "Deployed", cell: ({ created_ms }) => time(created_ms) },
      { title: "Code", cell: ({ digest, size }) => [h("code", {}, digest.slice(0, 12)), ` ${bytes(size)}`] },
      { title: "By", cell: (row) => origin(firstRelease(row)) },
      { title: "Published as", class: "minor", cell: ({ release }) => release ?? "–" },
      { title: "Actions", class: "actions", cell: (row) => row.version !== described.version && rollBack(row) },
    ],
    "",
  );
}

/** @param {{ node: string, why: string }[]} failures */
const startFailures = (failures) => [
  table(
    failures,
    [
      { title: "Node", cell: ({ node }) => node },
      { title: "Error", class: "prose", cell: ({ why }) => why },
    ],
    "",
  ),
  hint("Calls go to the other nodes. The function's logs have the output of the failed starts."),
];

/** @param {FlowLimits} [limits] */
const describeLimits = ({ rate, concurrency } = {}) =>
  [rate, concurrency && `${concurrency} at a time`].filter(Boolean).join(", ") || "no limit";

/** @param {NonNullable<Version["pictures"]>} lists */
const describePictures = (lists) =>
  Object.entries(lists)
    .map(([name, values]) => `${name}: ${values.join(", ")}`)
    .join("; ") || "yes";

/** Of the environment only the names, because a dashboard is often on a shared screen. @param {Version} version */
const settings = (version) => [
  facts({
    Runtime: version.runtime,
    Engine: version.runtime === "js" && (version.engine ?? "snapshot"),
    ...(version.image && { Image: `${version.image.reference} (${version.image.layers.length} layers)` }),
    Timeout: version.timeout,
    Memory: version.memory,
    Concurrency: version.concurrency ?? "no limit",
    Queue: describeLimits(version.queue),
    "Queue per key": describeLimits(version.queue?.per_key),
    Idempotent: version.idempotent ? "yes" : "no",
    Environment: Object.keys(version.environment).join(", "),
    Secrets: version.secrets.join(", "),
    Egress: version.egress.join(", "),
    Stores: version.stores.join(", "),
    Databases: version.databases?.join(", "),
    Pictures: version.pictures && describePictures(version.pictures),
    "May call": version.calls?.join(", "),
    "May start": version.workflows?.join(", "),
  }),
  hint("To change them, edit `onrush.toml` and run `onrush up`."),
];

/** @param {string} name @param {Alias[]} list */
function aliases(name, list) {
  const controls = (/** @type {Alias} */ alias) => {
    const target = pathOf(name) + path`/aliases/${alias.name}`;
    const rollBack = async () => `${alias.name} points to ${(await change("POST", `${target}/rollback`)).to}.`;
    const remove = () => change("DELETE", target).then(() => `The alias ${alias.name} is removed.`);
    return [
      alias.previous !== null &&
        String(alias.previous) !== alias.to &&
        action("Roll back", `alias ${alias.name}`, rollBack, {
          title: `Roll ${alias.name} back?`,
          text: `Version ${alias.previous} gets all calls of this alias.`,
        }),
      action("Remove", `alias ${alias.name}`, remove, {
        title: `Remove the alias ${alias.name}?`,
        text: `Calls of ${shortName(name)}@${alias.name} will fail.`,
      }),
    ];
  };
  return table(
    list,
    [
      { title: "Alias", cell: (alias) => alias.name },
      { title: "Points to", cell: (alias) => h("code", {}, alias.to) },
      { title: "Actions", class: "actions", cell: controls },
    ],
    "No aliases. An alias names one version, such as `3`, or splits calls by weight: `3=90,4=10`.",
  );
}

/** @param {string} name */
function aliasForm(name) {
  const alias = textInput({ required: true, placeholder: "live" });
  const to = textInput({ required: true, placeholder: "3=90,4=10" });
  const set = async () => {
    const outcome = await change("PUT", pathOf(name) + path`/aliases/${alias.value.trim()}`, { to: to.value.trim() });
    return `${outcome.name} points to ${outcome.to}.`;
  };
  return form("Set alias", set, field("Alias", alias), field("Points to", to));
}
