// Formats counts for messages.

/** Returns `1 key` or `2 keys`. Pass `plural` for irregular nouns. */
export function pluralize(count: number, noun: string, plural: string = `${noun}s`): string {
  return `${count} ${count === 1 ? noun : plural}`;
}
