import { equal, fails, suite } from "./harness.js";

export default suite({
  async "options that need Intl are refused"() {
    const date = new Date(0);
    await fails(() => date.toLocaleDateString("en-US", { timeZone: "Asia/Tokyo" }), "the option timeZone");
    await fails(() => (0.25).toLocaleString("en-US", { style: "percent" }), "the option style");
    await fails(() => [1n].toLocaleString([], { notation: "compact" }), "the option notation");
    await fails(() => "a".localeCompare("b", "en", { ignorePunctuation: true }), "ignorePunctuation");
    equal(date.toLocaleString("de", { timeZone: "UTC", hour12: undefined }), date.toLocaleString());
    equal((255).toLocaleString("en-US"), "255");
  },

  async "WebSocket exists, and says why it cannot connect"() {
    equal(WebSocket.OPEN, 1);
    await fails(() => new WebSocket("wss://a.example"), "cannot open a WebSocket");
  },
});
