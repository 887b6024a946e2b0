// Builds flat strings for keys and values, which outlive their request. Hot path.
//
// In V8, `slice` returns a view that retains its source, and `+` returns a pair of pointers. Either adds an object that
// the garbage collector must promote, and `JSON.stringify` is four times slower on a view (64 KB, Node.js 26).
// `Array.join` copies the characters into one new string.

/** Returns `first + second` as a flat string, provided that neither is empty. */
export function flatConcat(first: string, second: string): string {
  return [first, second].join("");
}

/** Returns a flat copy of `text` from `start` on. */
export function flatCopy(text: string, start: number = 0): string {
  return flatConcat(text.charAt(start), text.slice(start + 1));
}
