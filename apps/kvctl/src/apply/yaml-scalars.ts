// Resolves scalars by YAML 1.2's core schema. It works on their text, because numbers must keep all their digits.

/** Matches every spelling of null. */
export const NULL: RegExp = /^(?:|~|null|Null|NULL)$/;

/** Matches the numbers that JSON cannot express. */
export const NON_FINITE: RegExp = /^(?:[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN))$/;

/** Returns the JSON for an unquoted scalar. */
export function plainToJson(text: string): string {
  if (NULL.test(text)) return "null";
  if (/^(?:true|True|TRUE|false|False|FALSE)$/.test(text)) return text.toLowerCase();
  if (/^0(?:o[0-7]+|x[\da-fA-F]+)$/.test(text)) return String(BigInt(text));
  const number = /^(?:(-)|\+)?(?=\.?\d)(\d*)(\.\d*)?([eE][-+]?\d+)?$/.exec(text);
  if (number === null) return JSON.stringify(text);
  const [, sign = "", whole = "", fraction = "", exponent = ""] = number;
  return sign + (whole.replace(/^0+/, "") || "0") + (fraction === "." ? ".0" : fraction) + exponent;
}
