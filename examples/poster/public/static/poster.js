// Everybody gets the same page from the cache. Only the author's browser has the key that deletes it.
import { say, send } from "./api.js";

const id = location.pathname.split("/")[2];
const key = localStorage.getItem(`poster-${id}`);
const button = /** @type {HTMLButtonElement} */ (document.getElementById("delete"));

button.hidden = !key;
button.addEventListener("click", async () => {
  if (!key || !confirm("Delete this poster for everybody?")) return;
  try {
    await send(`/api/posters/${id}`, { method: "DELETE", headers: { "x-poster-key": key } });
    localStorage.removeItem(`poster-${id}`);
    location.reload();
  } catch (error) {
    say(/** @type {Error} */ (error).message);
  }
});
