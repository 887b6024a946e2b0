// JSON syntax highlighting. Long values stay plain, because too many DOM nodes slow the page.

import { useMemo } from "preact/hooks";
import { tokensOf } from "./json.ts";

export const COLOURED_UNITS = 60_000;

export function Code({ text }: { readonly text: string }) {
  const parts = useMemo(
    () =>
      text.length > COLOURED_UNITS
        ? text
        : Array.from(tokensOf(text), ([kind, token]) =>
            kind === "mark" ? token : <span class={kind}>{token}</span>,
          ),
    [text],
  );
  return <>{parts}</>;
}

/** A line number gutter for text that does not wrap. */
export function LineNumbers({ text }: { readonly text: string }) {
  const numbers = useMemo(
    () =>
      text
        .split("\n")
        .map((_, line) => line + 1)
        .join("\n"),
    [text],
  );
  return (
    <pre class="line-numbers" aria-hidden="true">
      {numbers}
    </pre>
  );
}
