// Quotes arguments in suggested shell commands.

/** Quotes `text` as a single shell word if necessary. */
export function shellWord(text: string): string {
  return /^[\w/.:@%+=,-]+$/.test(text) ? text : `'${text.replaceAll("'", String.raw`'\''`)}'`;
}
