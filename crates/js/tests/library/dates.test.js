import { equal, suite } from "./harness.js";

export default suite({
  "an offset may follow a time directly, as PostgreSQL prints it"() {
    for (const [time, expected] of [
      ["20:00:00-03", "23:00:00.000"],
      ["20:00:00.25-03:30", "23:30:00.250"],
      ["20:00:00-0300", "23:00:00.000"],
      ["20:00:00+05:45", "14:15:00.000"],
      ["20:00-03", "23:00:00.000"],
      ["20:00Z", "20:00:00.000"],
      ["20:00:00 -03", "23:00:00.000"],
      ["20:00", "20:00:00.000"],
    ]) {
      equal(new Date(`2022-01-01 ${time}`).toJSON(), `2022-01-01T${expected}Z`);
    }
  },
});
