// The switch between the system's theme, light and dark.

const THEMES = ["auto", "light", "dark"];
const KEY = "onrush-theme";

/** @param {HTMLElement} button */
export function setUpTheme(button) {
  let index = Math.max(0, THEMES.indexOf(localStorage.getItem(KEY) ?? ""));
  const apply = () => {
    document.documentElement.dataset.theme = THEMES[index];
    button.textContent = `Theme: ${THEMES[index]}`;
  };
  button.addEventListener("click", () => {
    index = (index + 1) % THEMES.length;
    localStorage.setItem(KEY, THEMES[index]);
    apply();
  });
  apply();
}
