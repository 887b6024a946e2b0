// Formats counts for messages.

/** Returns `1 key` or `2 keys`. Pass `plural` for irregular nouns. */
export function pluralize(count: number, noun: string, plural: string = `${noun}s`): string {
  return `${count} ${count === 1 ? noun : plural}`;
}

/** Names the first `limit` items, as in `/a, /b and 3 more`. */
export function nameSome(names: readonly (string | number)[], limit: number = 3): string {
  return names.slice(0, limit).join(", ") + (names.length > limit ? ` and ${names.length - limit} more` : "");
}
