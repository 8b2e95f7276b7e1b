// The results of `formatToParts`.

/** @typedef {{ type: string, value: string }} Part */

/** @param {Part[]} parts */
export function joinParts(parts) {
  let text = "";
  for (let index = 0; index < parts.length; index += 1) text += parts[index].value;
  return text;
}

/**
 * Splits a pattern such as `{day} de {month:long}`. A field has its name and then its arguments, and text is a field
 * with the name `literal`.
 * @param {string} pattern
 * @returns {string[][]}
 */
export function parsePattern(pattern) {
  const [start, ...pieces] = pattern.split("{");
  const fields = start ? [["literal", start]] : [];
  for (const piece of pieces) {
    const [field, text] = piece.split("}");
    fields.push(field.split(":"));
    if (text) fields.push(["literal", text]);
  }
  return fields;
}
