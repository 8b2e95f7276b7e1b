// Deploys a file that is dropped or chosen.

import { confirm, form, navigate } from "../actions.js";
import { change, get, ignore, path, pathOf } from "../api.js";
import { fill, h } from "../dom.js";
import { bytes, fullName, parseName, shortName } from "../format.js";
import { sha256 } from "../sha256.js";
import { deployVersion, specOf } from "../versions.js";
import { functionField, heading, hint, option, panel } from "../widgets.js";

/** @param {PageContext} context */
export function deployPage({ argument, signal }) {
  const chosen = functionField(signal, argument);
  const file = h("input", { type: "file", accept: ".wasm,.zip", required: true });
  const isServer = h("input", { type: "checkbox" });
  const serverOption = option("The program is an HTTP server on $PORT", isServer);
  serverOption.hidden = true;
  const progress = h("p", { role: "status" });
  const zone = h(
    "label",
    { class: "drop" },
    h("b", {}, "Drop a file here"),
    h("small", {}, "a JavaScript module, a WebAssembly component, or a zip with an executable file bootstrap"),
    file,
  );

  const onFile = () => {
    const fileName = file.files?.[0]?.name.toLowerCase() ?? "";
    serverOption.hidden = !fileName.endsWith(".zip");
    chosen.input.value ||= fileName
      .replace(/\.\w+$/, "")
      .replace(/[^a-z0-9]+/g, "-")
      .replace(/^-|-$/g, "");
  };
  file.addEventListener("change", onFile);
  // On the whole window: a file that misses the zone would replace the page.
  addEventListener(
    "dragover",
    (event) => {
      event.preventDefault();
      zone.classList.add("over");
    },
    { signal },
  );
  addEventListener("dragleave", () => zone.classList.remove("over"), { signal });
  addEventListener(
    "drop",
    (event) => {
      event.preventDefault();
      zone.classList.remove("over");
      if (!event.dataTransfer?.files.length) return;
      file.files = event.dataTransfer.files;
      onFile();
    },
    { signal },
  );

  const submit = async () => {
    const name = shortName(fullName(parseName(chosen.input.value.trim())));
    const code = file.files?.[0];
    if (!code) return;
    const outcome = await deploy(name, code, isServer.checked, (step) => fill(progress, step)).finally(() =>
      fill(progress),
    );
    if (outcome && !signal.aborted) navigate(`#/functions/${name}`);
    return outcome;
  };
  return [
    heading("Deploy"),
    panel(
      form("Deploy", submit, zone, chosen.element, serverOption),
      progress,
      hint(
        "A new function gets the default settings, and an existing one keeps its own. " +
          "For other settings, use `onrush.toml` and `onrush up`.",
      ),
    ),
  ];
}

/** By the first bytes, which only JavaScript lacks. @param {File} file */
async function runtimeOf(file) {
  const magic = await file.slice(0, 4).text();
  if (magic === "\0asm") return "wasm";
  if (magic.startsWith("PK")) return "process";
  if (/\.m?js$/i.test(file.name)) return "js";
  throw new Error(`${file.name} is not JavaScript, a component or a zip. For TypeScript, use onrush deploy.`);
}

/**
 * @param {string} name
 * @param {File} file
 * @param {boolean} isServer
 * @param {(step: string) => void} report
 */
async function deploy(name, file, isServer, report) {
  const runtime = await runtimeOf(file);
  /** @type {DeployedFunction | null} */
  const existing = await get(`${pathOf(name)}?fresh=true`).catch(ignore("not_found"));
  if (existing && existing.runtime !== runtime) {
    throw new Error(`${name} has the runtime ${existing.runtime}, and this file needs ${runtime}. Use onrush deploy.`);
  }
  const text = `The new version takes over the calls of version ${existing?.version}. You can roll back.`;
  if (existing && !(await confirm("Deploy", { title: `Replace the code of ${name}?`, text }))) return;

  report(`Uploading ${bytes(file.size)}…`);
  const digest = await sha256(await file.arrayBuffer());
  await change("PUT", path`artifacts/${digest}`, file);
  report("Checking the code and preparing it on all nodes…");
  const settings = existing ? specOf(existing) : { http: runtime === "process" && isServer };
  return deployVersion(name, { ...settings, runtime, digest, size: file.size }, existing?.changed_revision);
}
