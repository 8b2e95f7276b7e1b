import { say, send } from "./api.js";

const form = /** @type {HTMLFormElement} */ (document.querySelector("form"));

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  const fields = new FormData(form);
  form.inert = true;
  say("Uploading…");
  try {
    const { id, key, url } = await (await send("/api/uploads", { method: "POST" })).json();
    await send(url, { method: "PUT", body: fields.get("photo") });
    localStorage.setItem(`poster-${id}`, key);
    await send(`/api/posters/${id}`, { method: "PUT", headers: { "x-poster-key": key }, body: fields.get("title") });
    location.assign(`/p/${id}`);
  } catch (error) {
    say(/** @type {Error} */ (error).message);
  } finally {
    form.inert = false;
  }
});
