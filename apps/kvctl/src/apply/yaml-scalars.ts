// Resolves scalars by YAML 1.2's core schema. It works on their text, because numbers must keep all their digits.

/** Matches every spelling of null. */
export const NULL: RegExp = /^(?:|~|null|Null|NULL)$/;

/** Matches the numbers that JSON cannot express. */
export const NON_FINITE: RegExp = /^(?:[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN))$/;

const JSON_NUMBER = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][-+]?\d+)?$/;

/**
 * Returns the JSON for an unquoted scalar. A number that JSON would spell differently, such as `0440` or `+49`, becomes
 * a string, unless the file tags it as a number or it only lacks the zero of `0.5`.
 */
export function plainToJson(text: string, tag: string | undefined): string {
  if (NULL.test(text)) return "null";
  if (/^(?:true|True|TRUE|false|False|FALSE)$/.test(text)) return text.toLowerCase();
  if (tag !== undefined && /:(?:int|float)$/.test(tag)) return numberToJson(text);
  const number = text.replace(/(?<=^-?)\./, "0.");
  return JSON_NUMBER.test(number) ? number : JSON.stringify(text);
}

/** Reports whether YAML reads an unquoted scalar as a finite number. */
export function isNumber(text: string): boolean {
  return !numberToJson(text).startsWith('"');
}

function numberToJson(text: string): string {
  if (/^0(?:o[0-7]+|x[\da-fA-F]+)$/.test(text)) return String(BigInt(text));
  const number = /^(?:(-)|\+)?(?=\.?\d)(\d*)(\.\d*)?([eE][-+]?\d+)?$/.exec(text);
  if (number === null) return JSON.stringify(text);
  const [, sign = "", whole = "", fraction = "", exponent = ""] = number;
  return sign + (whole.replace(/^0+/, "") || "0") + (fraction === "." ? ".0" : fraction) + exponent;
}
