// Escapes control characters, so that untrusted text cannot control the terminal.

/** Replaces control characters with JSON-style escapes, except those in `allowed`. */
export function escapeControls(text: string, allowed: string): string {
  return text.replaceAll(/\p{Cc}/gu, (control) =>
    allowed.includes(control) ? control : unicodeEscape(control),
  );
}

export function unicodeEscape(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/** Escapes all control characters, including newlines. */
export function onOneLine(text: string): string {
  return escapeControls(text, "");
}
