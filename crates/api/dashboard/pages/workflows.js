// Workflows, their runs, and the steps of a run.

import { action } from "../actions.js";
import { change, get, path, pathOf, search } from "../api.js";
import { h } from "../dom.js";
import { fullName, shortName, time } from "../format.js";
import { badge, card, facts, heading, idLink, link, loaded, pager, table } from "../widgets.js";

/** @param {PageContext} context */
export function workflowsPage({ argument, query, signal }) {
  if (!argument) {
    return [
      heading("Workflows"),
      h(
        "div",
        { class: "card" },
        loaded(signal, () => get("workflows", signal), workflowTable),
      ),
    ];
  }
  const here = `#/workflows/${argument}`;
  const read = () =>
    get(`${pathOf(argument, "workflows")}/runs${search({ limit: "50", after: query.get("after") })}`, signal);
  const draw = (/** @type {{runs: Run[], next?: string}} */ { runs, next }) => [
    runTable(runs),
    pager(query.has("after") && here, next && here + search({ after: next })),
  ];
  return [heading(`Workflow ${shortName(argument)}`), card("Runs, newest first", loaded(signal, read, draw, 3000))];
}

/** @param {Workflow[]} workflows */
const workflowTable = (workflows) =>
  table(
    workflows,
    [
      {
        title: "Workflow",
        cell: (workflow) => link(`#/workflows/${fullName(workflow)}`, shortName(fullName(workflow))),
      },
      { title: "Steps", class: "prose", cell: ({ steps }) => h("code", {}, steps.map(describeStep).join(" → ")) },
    ],
    "No workflows yet. Add one to `onrush.toml` and run `onrush up`.",
  );

/** @param {unknown} step */
const describeStep = (step) => (typeof step === "string" ? step : JSON.stringify(step));

/** @param {Run[]} runs */
const runTable = (runs) =>
  table(
    runs,
    [
      { title: "Run", cell: (run) => idLink(run.id, "runs") },
      { title: "State", cell: (run) => badge(run.state) },
      { title: "Started", cell: (run) => time(run.started_ms) },
      { title: "Error", class: "prose", cell: (run) => run.why ?? "–" },
      { title: "Actions", class: "actions", cell: controls },
    ],
    "No runs yet. `onrush workflow start NAME` starts one.",
  );

/** @param {Run} run */
function controls({ id, state }) {
  const subject = `run ${id.slice(-8)}`;
  /** @type {(method: string, target: string) => () => Promise<string>} */
  const work = (method, target) => async () => `The ${subject} is ${(await change(method, target)).state}.`;
  if (state === "failed") return action("Resume", subject, work("POST", path`runs/${id}/resume`));
  const question = { title: `Cancel ${subject}?`, text: "Its calls are aborted, and no further step begins." };
  return state === "running" && action("Cancel", subject, work("DELETE", path`runs/${id}`), question);
}

/** @param {PageContext} context */
export function runPage({ argument: id, signal }) {
  const draw = (/** @type {Run} */ run) => [
    card(
      "State",
      facts({
        State: badge(run.state),
        Workflow: run.workflow,
        Started: time(run.started_ms),
        Ended: time(run.ended_ms),
      }),
      h("div", { class: "row" }, controls(run)),
    ),
    card(
      "Steps",
      table(
        run.steps ?? [],
        [
          { title: "Step", cell: (step) => `${step.number}. ${step.action}` },
          { title: "State", cell: (step) => badge(step.state) },
          { title: "Call", cell: (step) => (step.call ? idLink(step.call) : "–") },
          { title: "Error", class: "prose", cell: (step) => step.why ?? "–" },
        ],
        "No step has begun.",
      ),
    ),
  ];
  return [heading(["Run ", h("code", {}, id)]), loaded(signal, async () => get(path`runs/${id}`, signal), draw, 2000)];
}
