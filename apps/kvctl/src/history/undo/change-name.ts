// Parses and formats the value of `undo --change`.

/** The index of one change, or a range of indexes that includes both ends. */
export type ChangeName = number | { readonly first: number; readonly last: number };

/** Returns null unless `text` is `INDEX`, or `FIRST..LAST` in ascending order. */
export function parseChangeName(text: string): ChangeName | null {
  const [, from, to] = /^([+-]?\d+)(?:\.\.(\d+))?$/.exec(text) ?? [];
  const [first, last] = [Number(from), Number(to ?? from)];
  if (!Number.isSafeInteger(first) || !Number.isSafeInteger(last) || first > last) return null;
  return to === undefined ? first : { first, last };
}

export function formatChangeName(name: ChangeName): string {
  return typeof name === "number" ? String(name) : `${name.first}..${name.last}`;
}
