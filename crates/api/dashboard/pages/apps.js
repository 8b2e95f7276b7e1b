// Applications and their releases.

import { action } from "../actions.js";
import { change, get, getChosen, pathOf, search } from "../api.js";
import { h } from "../dom.js";
import { fullName, parseName, shortName, time } from "../format.js";
import { badge, below, card, facts, heading, hint, link, loaded, panel, table } from "../widgets.js";

/** @param {PageContext} context */
export function appsPage({ signal }) {
  const draw = (/** @type {App[]} */ apps) =>
    apps.length
      ? apps.map(appCard)
      : panel(hint('No applications yet. Add `app = "NAME"` to `onrush.toml` and run `onrush up`.'));
  return [heading("Applications"), loaded(signal, () => getChosen("apps", signal), draw)];
}

/** The application that has released a function. @param {string} text @param {AbortSignal} signal */
export async function readApp(text, signal) {
  const { name, namespace } = parseName(text);
  /** @type {App[]} */
  const apps = await get(`apps${search({ namespace })}`, signal);
  return apps.find(({ releases, left }) => releases[0]?.functions[name] || left.includes(`function ${name}`));
}

/** The author and the commit. @param {AppRelease} [release] */
export const origin = (release) => [release?.author ?? "–", release?.commit && below(h("code", {}, release.commit))];

/** @param {App} app */
export function appCard(app) {
  const name = shortName(fullName(app));
  const [newest] = app.releases;
  if (!newest) return card(`Application ${name}`, hint("It has claimed its namespace, and has no release yet."));
  /** @type {(screen: string, names: string[]) => Child} */
  const links = (screen, names) =>
    names.length > 0 && names.map((it, index) => [index > 0 && ", ", link(`#/${screen}/${it}.${app.namespace}`, it)]);
  const rollBack = (/** @type {AppRelease} */ { number }) => {
    const work = async () => {
      const { release, changed } = await change("POST", `${pathOf(fullName(app), "apps")}/rollback?release=${number}`);
      return `${name} is ${changed ? "now" : "unchanged"} at release ${release}.`;
    };
    return action("Roll back", `${name} to release ${number}`, work, {
      title: `Roll ${name} back to release ${number}?`,
      text: "A new release restores its functions, routes, triggers and workflows. Stores and secrets stay.",
    });
  };
  const state = (/** @type {AppRelease} */ release) => [
    `${release.number} `,
    release === newest && badge("newest"),
    release.restores && below(`restores ${release.restores}`),
  ];
  const versions = (/** @type {AppRelease} */ { functions }) =>
    Object.entries(functions)
      .map((entry) => entry.join("@"))
      .join(", ");
  return card(
    `Application ${name}`,
    facts({
      Functions: links("functions", Object.keys(newest.functions)),
      Workflows: links("workflows", newest.workflows),
      Routes: newest.routes.length > 0 && link("#/routes", newest.routes.length),
      "No longer in the manifest": app.left.join(", "),
    }),
    table(
      app.releases,
      [
        { title: "Release", cell: state },
        { title: "Released", cell: ({ created_ms }) => time(created_ms) },
        { title: "By", cell: origin },
        { title: "Versions", class: "prose", cell: versions },
        { title: "Actions", class: "actions", cell: (release) => release !== newest && rollBack(release) },
      ],
      "",
    ),
  );
}
