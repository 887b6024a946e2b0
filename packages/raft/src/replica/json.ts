// Converts between JSON and bytes, and rejects values that JSON would silently change.

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder();

/** Encodes text as UTF-8. */
export function utf8(text: string): Uint8Array {
  return ENCODER.encode(text);
}

/** Whether a value is a Uint8Array or Buffer, of any realm. */
export function isBytes(value: unknown): value is Uint8Array {
  return ArrayBuffer.isView(value) && Reflect.get(value, Symbol.toStringTag) === "Uint8Array";
}

/** Parses JSON that a replica wrote. The caller states its type. */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- members are trusted, so this is a cast
export function parseJson<T>(data: Uint8Array | string): T {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- see above
  return JSON.parse(typeof data === "string" ? data : DECODER.decode(data)) as T;
}

/**
 * Like `JSON.stringify`, for plain data only. Undefined becomes null, except that such a property is omitted.
 *
 * @throws {TypeError} for a Map, Date, Buffer, promise, function, NaN or any other value that JSON cannot represent.
 */
export function toJson(value: unknown): string {
  // Most results are scalars, for which the replacer would triple the cost.
  return JSON.stringify(value ?? null, typeof value !== "object" && isPlain(value) ? undefined : checkValue);
}

function checkValue(this: Readonly<Record<string, unknown>>, key: string, converted: unknown): unknown {
  const value = this[key]; // `converted` is the result of `toJSON`
  if (isPlain(value)) return converted;
  const kind = typeof value === "number" ? String(value) : Object.prototype.toString.call(value).slice(8, -1);
  const what = kind === "Object" ? "a class instance" : kind;
  throw new TypeError(`${what}${key === "" ? "" : ` in "${key}"`} is not a JSON value`);
}

function isPlain(value: unknown): boolean {
  if (typeof value === "number") return Number.isFinite(value);
  if (typeof value !== "object")
    return value === undefined || typeof value === "string" || typeof value === "boolean";
  if (value === null || Array.isArray(value)) return true;
  // Avoid comparing with Object.prototype, because test runners may use another realm's objects.
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}
