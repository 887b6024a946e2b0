// Text that does nothing to a terminal.

/** Control characters as JSON writes them, but those in `allowed`. */
export function escapeControls(text: string, allowed: string): string {
  return text.replaceAll(/\p{Cc}/gu, (character) => {
    if (allowed.includes(character)) return character;
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}

/** The same for text that has to stay on its line. */
export function onOneLine(text: string): string {
  return escapeControls(text, "");
}
