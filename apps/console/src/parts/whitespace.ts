// Makes outer whitespace visible. CSS draws the marks and the DOM keeps the characters, so a selection copies the real text.

import { h, type ComponentChildren } from "preact";

const MARKS: Readonly<Record<string, string>> = { " ": "·", "\t": "→", "\n": "↵", "\r": "←", "\u00a0": "°" };
const OTHER_MARK = "□";
const LEGEND = "Whitespace: · space, → tab, ↵ newline, ← CR, ° no-break space, □ other";
const MARKS_MAX = 80;

/** Control characters, which a textarea would not preserve, and the lone surrogates that stand for invalid UTF-8. */
export const BINARY = /[^\P{Cc}\t\n\r]|[\udc80-\udcff]/u;

/** A text in three parts, such as a match and its context. */
export type Parts = readonly [before: string, middle: string, after: string];

/** Splits a text into its leading whitespace, its content and its trailing whitespace. */
export function splitOuter(text: string): Parts {
  const content = text.trim();
  const start = text.length - text.trimStart().length;
  return [text.slice(0, start), content, text.slice(start + content.length)];
}

/** Renders a value or a name. `render` formats the content between the marks. */
export function visible(
  text: string,
  render: (content: string) => ComponentChildren = (content) => content,
): ComponentChildren {
  const [leading, content, trailing] = splitOuter(text);
  return [marked(leading), render(content), marked(trailing)];
}

/** Renders a path, with the outer whitespace of each name in it. */
export function visibleKey(key: string): ComponentChildren {
  if (!/\s/.test(key)) return key;
  return key.split("/").map((name, at) => [at > 0 && "/", visible(name)]);
}

/** Renders a list of paths. */
export function visibleKeys(keys: readonly string[]): ComponentChildren {
  return keys.map((key, at) => [at > 0 && ", ", visibleKey(key)]);
}

/** Renders up to `limit` characters of a text that may be cut there already. The cut is not its end, so it gets no mark. */
export function visibleStart(text: string, limit: number): ComponentChildren {
  return visible(text.length < limit ? text : `${text.slice(0, limit)}…`);
}

/** Like {@link visibleStart}, for a value that may be binary. */
export function visiblePreview(text: string, limit: number): ComponentChildren {
  return BINARY.test(text) ? "(binary)" : visibleStart(text, limit);
}

/** Renders a text with a highlighted middle, whose own outer whitespace is marked too. */
export function visibleParts([before, middle, after]: Parts): ComponentChildren {
  const whole = before + middle + after;
  if (BINARY.test(whole)) return "(binary)";
  const [leading, content] = splitOuter(whole);
  const context = (start: number, end: number): ComponentChildren => {
    const clamp = (at: number): number => Math.min(end, Math.max(start, at));
    const [from, to] = [clamp(leading.length), clamp(leading.length + content.length)];
    return [marked(whole.slice(start, from)), whole.slice(from, to), marked(whole.slice(to, end))];
  };
  return [
    context(0, before.length),
    h("mark", null, visible(middle)),
    context(whole.length - after.length, whole.length),
  ];
}

/** Copies a selection within one marked text exactly. Chromium would replace no-break spaces and drop a final newline. */
export function copyExactly(event: ClipboardEvent): void {
  const selection = getSelection();
  if (selection === null || selection.isCollapsed) return;
  const range = selection.getRangeAt(0);
  const common = range.commonAncestorContainer;
  const element = common instanceof Element ? common : common.parentElement;
  if (!element?.closest("pre, code, a, b")?.querySelector(".whitespace")) return;
  event.clipboardData?.setData("text/plain", range.toString());
  event.preventDefault();
}

function marked(run: string): ComponentChildren {
  if (run === "") return null;
  const marks = Array.from(run.slice(0, MARKS_MAX), (character) => MARKS[character] ?? OTHER_MARK).join("");
  const attributes = {
    class: "whitespace",
    title: LEGEND,
    "data-marks": run.length > MARKS_MAX ? `${marks}…` : marks,
  };
  return h("span", attributes, h("span", null, run));
}
