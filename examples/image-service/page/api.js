// The service's HTTP interface. Each failure is an Error with a message for people; a refusal also has a `code`.

const MAX_UPLOAD_BYTES = 20 * 2 ** 20;
const OFFLINE = "the service cannot be reached: check the connection and try again";

/** Uploads a file and returns its stored name. `onProgress` gets the share that is sent, from 0 to 1. */
export async function upload(file, onProgress) {
  if (file.size > MAX_UPLOAD_BYTES) throw new Error("the file is too large: expected at most 20 MB");
  const target = await post("uploads", { file_name: file.name });
  // Unlike fetch, XMLHttpRequest reports the progress of an upload.
  const request = new XMLHttpRequest();
  await new Promise((resolve, reject) => {
    request.upload.onprogress = (event) => onProgress(event.loaded / (event.total || 1));
    request.onload = resolve;
    request.onerror = () => reject(new Error("the upload was interrupted: try again"));
    request.open(target.method, target.url);
    request.send(file);
  });
  if (request.status >= 300) throw refusal(request.status, request.responseText);
  return target.file_name;
}

/** Applies an operation. Returns the name and the link of each file of the result. */
export async function process(fileName, op, parameters) {
  const { data, links } = await post("process", { file_name: fileName, op, op_par: parameters });
  return data.map((name, index) => ({ name, link: links[index] }));
}

/** Loads a link into the browser's cache. Returns the size of its file in bytes. */
export async function prefetch(link) {
  return (await (await send(link)).blob()).size;
}

async function post(path, body) {
  const headers = { "content-type": "application/json" };
  return (await send(path, { method: "POST", headers, body: JSON.stringify(body) })).json();
}

async function send(url, options) {
  const response = await fetch(url, options).catch(() => Promise.reject(new Error(OFFLINE)));
  if (!response.ok) throw refusal(response.status, await response.text());
  return response;
}

function refusal(status, body) {
  try {
    const { code, message } = JSON.parse(body);
    return Object.assign(new Error(message), { code });
  } catch {
    // A proxy in front of the gateway may answer without JSON.
    return new Error(`the service answered with status ${status}: try again`);
  }
}
