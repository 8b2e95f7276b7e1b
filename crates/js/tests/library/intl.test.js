import { equal, fails, suite } from "./harness.js";
import cases from "./intl-cases.json" with { type: "json" };
import { evaluate } from "./intl-evaluate.js";

const SUMMER = Date.UTC(2024, 6, 1, 15, 4, 5);

/** Created before the snapshot. */
const euros = new Intl.NumberFormat("de", { style: "currency", currency: "eur" });

export default suite({
  "the results are those of Node"() {
    if (cases.length === 0) throw new Error("there are no cases");
    for (const intlCase of /** @type {import("./intl-evaluate.js").IntlCase[]} */ (/** @type {unknown} */ (cases))) {
      equal([...intlCase.slice(0, -1), evaluate(intlCase)], intlCase);
    }
  },

  "a number's text is that of its parts"() {
    const sizes = [0, 1e-7, 4e-4, 5e-4, 0.5, 0.9996, 1.005, 2.5, 2.675, 999.9999, 1000, 12345.678, 1e15, 1e21];
    for (let index = 1; index < 40; index += 1) sizes.push(1.7 ** index / 1000, (index ** 5 * 5) / 1000);
    for (const locale of ["en", "de-CH", "es", "en-IN", "fr"]) {
      for (const options of [
        {},
        { maximumFractionDigits: 0, signDisplay: "exceptZero" },
        { minimumFractionDigits: 1, maximumFractionDigits: 2, useGrouping: false },
        { minimumFractionDigits: 20, useGrouping: "min2" },
        { style: "currency", currency: "CHF", currencySign: "accounting", useGrouping: "always" },
        { style: "currency", currency: "JPY" },
      ]) {
        const formatter = new Intl.NumberFormat(locale, /** @type {Intl.NumberFormatOptions} */ (options));
        for (const number of sizes.flatMap((size) => [size, -size])) {
          const parts = formatter.formatToParts(number).map((part) => part.value);
          equal(formatter.format(number), parts.join(""));
        }
      }
    }
  },

  "the methods work without arguments"() {
    const date = new Date(SUMMER);
    equal(date.toLocaleString(), "7/1/2024, 3:04:05 PM");
    equal(
      [date.toLocaleDateString(), date.toLocaleDateString("de"), date.toLocaleTimeString()],
      ["7/1/2024", "1.7.2024", "3:04:05 PM"],
    );
    equal(new Date(Number.NaN).toLocaleString(), "Invalid Date");
    equal([(0.1 + 0.2).toLocaleString(), (10n ** 21n).toLocaleString()], ["0.3", "1,000,000,000,000,000,000,000"]);
    equal([1234.5, null, 2].toLocaleString("de"), "1.234,5,,2");
    equal(new Uint16Array([1000]).toLocaleString("de"), "1.000");
  },

  "a formatter from the top level has a bound format"() {
    equal([1234.5].map(euros.format), ["1.234,50\u00a0€"]);
    const { locale, currency, maximumFractionDigits, useGrouping } = euros.resolvedOptions();
    equal([locale, currency, maximumFractionDigits, useGrouping], ["de", "EUR", 2, "auto"]);
    equal(Intl.DateTimeFormat() instanceof Intl.DateTimeFormat, true);
  },

  "time zones hold at a transition, and at the limits of Date"() {
    const show = (time, timeZone) => new Date(time).toLocaleString("sv", { timeZone, timeZoneName: "longOffset" });
    const change = Date.UTC(2024, 2, 31, 1);
    equal(show(change - 1, "europe/berlin"), "2024-03-31 01:59:59 GMT+01:00");
    equal(show(change, "Europe/Berlin"), "2024-03-31 03:00:00 GMT+02:00");
    equal(show(8.64e15, "Europe/Berlin"), "275760-09-13 02:00:00 GMT+02:00");
    equal(show(-8.64e15, "Europe/Berlin"), "271822-04-20 00:53:28 GMT+00:53:28");
    equal(show(0, "+0530"), "1970-01-01 05:30:00 GMT+05:30");
    equal(new Intl.DateTimeFormat("en", { timeZone: "asia/kolkata" }).resolvedOptions().timeZone, "Asia/Kolkata");
    equal(new Date(0).toLocaleTimeString("en-US", { hour12: false }), "00:00:00");
    equal(new Date(0).toLocaleTimeString("en-US-u-hc-h23"), "00:00:00");
  },

  "rounding is exact"() {
    const show = (value, options) => new Intl.NumberFormat("en", options).format(value);
    equal(show(1.025, { roundingIncrement: 5, minimumFractionDigits: 2, maximumFractionDigits: 2 }), "1.05");
    equal(
      show(1.2345, { maximumFractionDigits: 1, maximumSignificantDigits: 3, roundingPriority: "lessPrecision" }),
      "1.2",
    );
    equal(show("0.12345678901234567891", { maximumFractionDigits: 20 }), "0.12345678901234567891");
    equal(show(999_999, { notation: "compact" }), "1M");
  },

  "a missing locale falls back"() {
    const resolve = (locales) => new Intl.NumberFormat(locales).resolvedOptions().locale;
    equal(["DE-lu", "sw", ["sw", "fr-ca"], "zh-hant", "default"].map(resolve), [
      "de",
      "en-US",
      "fr-CA",
      "zh-Hant",
      "en-US",
    ]);
    equal(Intl.DateTimeFormat.supportedLocalesOf(["sw", "de-lu"]), ["de-LU"]);
    equal(Intl.Collator.supportedLocalesOf(["uk", "sv", "en-GB"]), ["sv", "en-GB"]);
    equal(["b10", "B9", "a"].sort(new Intl.Collator("en", { numeric: true }).compare), ["a", "B9", "b10"]);
  },

  "a missing region gets the formats of its relative"() {
    const date = new Date(Date.UTC(2027, 2, 4));
    const dates = ["en-NZ", "en-SG-u-hc-h23", "en-PH", "en-US-u-hc-h23"].map((tag) => date.toLocaleDateString(tag));
    equal(dates, ["04/03/2027", "04/03/2027", "3/4/2027", "3/4/2027"]);
    const numbers = ["es-US", "es-419", "es-AR", "de-LI"].map((tag) => (12.345).toLocaleString(tag));
    equal(numbers, ["12.345", "12.345", "12,345", "12.345"]);
  },

  async "an option that cannot be applied throws"() {
    await fails(() => new Intl.NumberFormat("en_US"), 'RangeError: invalid locale "en_US"');
    await fails(() => new Intl.DateTimeFormat("en", { timeZone: "Mars/Olympus" }), "RangeError: invalid timeZone");
    await fails(() => new Intl.DateTimeFormat("en", { calendar: "hebrew" }), 'calendar "hebrew"');
    await fails(() => new Intl.DateTimeFormat("en", { timeZoneName: "longGeneric" }), 'timeZoneName "longGeneric"');
    await fails(() => new Intl.DateTimeFormat("en", { hour: "numeric", second: "numeric" }), "add the missing units");
    await fails(() => new Intl.DateTimeFormat().format(Number.NaN), "RangeError: Invalid time value");
    await fails(() => new Intl.NumberFormat("en", { numberingSystem: "arab" }), 'numberingSystem "arab"');
    await fails(() => new Intl.NumberFormat("en", { style: "unit", unit: "acre-per-day" }), 'unit "acre-per-day"');
  },
});
