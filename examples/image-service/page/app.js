// The page. Text of users and of the service is only ever set as textContent or value.

import { prefetch, process, upload } from "./api.js";

const THUMBNAIL = 3;
const PREVIEW = { width: 192, height: 160 };

const byId = (id) => document.getElementById(id);
const form = byId("form");
const invitation = [byId("picture-name").textContent, byId("picture-note").textContent];

/** The stored names of files that were uploaded already. */
const storedNames = new WeakMap();
/** The chosen file, once the service has accepted it. */
let picture = null;
/** Why there is no picture. Apply repeats it, since it may have been pressed during the upload. */
let refusal = new Error("choose a picture first");
/** Tasks run one after the other, so that Apply waits for an upload. */
let lastTask = Promise.resolve();
let isApplying = false;

function enqueue(task) {
  lastTask = lastTask.then(async () => {
    byId("error").textContent = "";
    try {
      byId("status").textContent = await task();
    } catch (error) {
      byId("status").textContent = "";
      byId("error").textContent = error.message;
      byId("error").scrollIntoView({ block: "nearest" });
    }
    byId("progress").hidden = true;
  });
  return lastTask;
}

/** Without a share, the bar shows only that something is going on. */
function showProgress(text, share) {
  const bar = byId("progress");
  if (byId("status").textContent !== text) byId("status").textContent = text;
  bar.hidden = false;
  if (share === undefined) bar.removeAttribute("value");
  else bar.value = share;
}

function formatBytes(bytes) {
  if (bytes < 1e3) return `${bytes} bytes`;
  return bytes < 1e6 ? `${Math.round(bytes / 1e3)} kB` : `${(bytes / 1e6).toFixed(1)} MB`;
}

async function store(file) {
  if (!storedNames.has(file)) {
    showProgress("Uploading…", 0);
    storedNames.set(file, await upload(file, (share) => showProgress("Uploading…", share)));
  }
  return storedNames.get(file);
}

/** `patch` is the file of a watermark, if there is one. Uploads expire, so the files may have to be sent again. */
async function processFile(file, op, { patch, ...parameters }, text) {
  const attempt = async () => {
    const name = await store(file);
    const patchName = patch && (await store(patch));
    showProgress(text);
    return process(name, op, { ...parameters, patch: patchName });
  };
  return attempt().catch((error) => {
    if (error.code !== "not_found") throw error;
    storedNames.delete(file);
    storedNames.delete(patch);
    return attempt();
  });
}

function showChoice(name, note, previewLink) {
  byId("picture-name").textContent = name;
  byId("picture-note").textContent = note;
  byId("preview").hidden = !previewLink;
  if (previewLink) byId("preview").src = previewLink;
}

/** The service makes the preview, so a file that it cannot read is refused at once. */
async function choose(file) {
  picture = null;
  showChoice(...invitation);
  byId("results").replaceChildren();
  const [preview] = await processFile(file, THUMBNAIL, PREVIEW, "Reading the picture…");
  showChoice(file.name, `${formatBytes(file.size)}. Drop or choose another to replace it.`, preview.link);
  picture = file;
  return "";
}

async function apply({ op, ...parameters }) {
  if (!picture) throw refusal;
  byId("results").replaceChildren();
  const files = await processFile(picture, op, parameters, "Processing…");
  showProgress("Loading the result…");
  const figures = await Promise.all(files.map((file, index) => createFigure(file, files.length > 1 ? index + 1 : 0)));
  byId("results").replaceChildren(...figures);
  byId("output").scrollIntoView({ block: "nearest" });
  return files.length > 1 ? `Done: ${files.length} pictures.` : "Done.";
}

/** `number` is that of a slice, or 0. */
async function createFigure({ name, link }, number) {
  const figure = byId("result").content.firstElementChild.cloneNode(true);
  document.adoptNode(figure);
  const [image, caption, field, copy, download] = figure.querySelectorAll("img, figcaption, input, button, a");
  const bytes = await prefetch(link);
  await new Promise((resolve, reject) => {
    image.onload = resolve;
    image.onerror = () => reject(new Error("this browser cannot show the result"));
    image.src = link;
  });
  const extension = name.split(".").pop();
  const size = `${image.naturalWidth} × ${image.naturalHeight} pixels`;
  caption.textContent = `${size}, ${extension.toUpperCase()}, ${formatBytes(bytes)}`;
  if (number) image.alt = `Slice ${number}`;
  field.value = new URL(link, location.href);
  field.onfocus = () => field.select();
  copy.onclick = () => copyLink(field, copy);
  download.href = link;
  download.download = `${picture.name.replace(/\.[^.]*$/, "")}-${number || "edited"}.${extension}`;
  return figure;
}

async function copyLink(field, button) {
  field.select();
  // Pages without HTTPS have no navigator.clipboard.
  const isCopied = await navigator.clipboard?.writeText(field.value).then(() => true, () => false);
  if (!isCopied && !document.execCommand("copy")) return;
  button.focus();
  button.textContent = "Copied";
  setTimeout(() => (button.textContent = "Copy link"), 2000);
}

/** Disabled fields are neither validated nor sent. */
function showParameters() {
  for (const label of byId("parameters").children) {
    label.hidden = !label.dataset.ops.split(" ").includes(form.elements.op.value);
    label.control.disabled = label.hidden;
  }
}

function chooseFirst([file]) {
  if (file) enqueue(() => choose(file).catch((error) => Promise.reject((refusal = error))));
}

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  if (isApplying) return;
  const fields = Object.fromEntries(new FormData(form));
  if (fields.postfix) fields.lossless = form.elements.postfix.selectedOptions[0].dataset.lossless;
  byId("apply").ariaDisabled = isApplying = true;
  await enqueue(() => apply(fields));
  byId("apply").ariaDisabled = isApplying = false;
});

byId("operations").addEventListener("change", showParameters);
byId("picture").addEventListener("change", ({ target }) => {
  chooseFirst(target.files);
  // Otherwise the same file could not be chosen again after a failure.
  target.value = "";
});
document.addEventListener("paste", (event) => chooseFirst(event.clipboardData.files));

// A file can be dropped anywhere on the page, except on the watermark's own field.
for (const type of ["dragover", "dragleave", "drop"]) {
  document.addEventListener(type, (event) => {
    const isPicture = event.dataTransfer.types.includes("Files") && event.target.name !== "patch";
    byId("drop").classList.toggle("dragging", isPicture && type === "dragover");
    if (!isPicture) return;
    event.preventDefault();
    if (type === "drop") chooseFirst(event.dataTransfer.files);
  });
}

showParameters();
