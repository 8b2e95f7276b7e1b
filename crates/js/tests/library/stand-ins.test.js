import { equal, fails, suite } from "./harness.js";

export default suite({
  async "options that localeCompare cannot apply are refused"() {
    await fails(() => "a".localeCompare("b", "en", { ignorePunctuation: true }), "ignorePunctuation");
  },

  async "WebSocket exists, and says why it cannot connect"() {
    equal(WebSocket.OPEN, 1);
    await fails(() => new WebSocket("wss://a.example"), "cannot open a WebSocket");
  },
});
