// Shows the difference between two versions of a key, line by line.

import { formatSize } from "@kv/shared/size";
import { structuredPatch } from "diff";
import { useMemo } from "preact/hooks";
import { valueOf } from "../keys/value.ts";
import type { EventNode } from "../live/messages.ts";
import { number } from "../parts/format.ts";
import { splitOuter, visibleStart } from "../parts/whitespace.ts";

/** Limits on the diff, whose cost is quadratic in the changed lines, and on what the browser must lay out. */
const CHANGED_LINES_MAX = 1_000;
const LINE_UNITS_MAX = 20_000;

/** Replaces an outer newline during the diff. No value contains a lone surrogate. */
const OUTER_NEWLINE = "\ud800";

/** A side is undefined if the key does not exist. */
export function Patch(props: {
  readonly label: string;
  readonly before: EventNode | undefined;
  readonly after: EventNode | undefined;
}) {
  const { label, before, after } = props;
  const lines = useMemo(() => patchLines(before, after), [before, after]);
  return (
    <div class="patch" role="region" aria-label={label} tabIndex={0}>
      {lines.map((line, at) => (
        <p key={at} class={{ "-": "before", "+": "after" }[line.charAt(0)]}>
          {/^[-+ ]/.test(line) ? (
            <>
              <span>{line.charAt(0)}</span>
              <code>{visibleStart(line.slice(1), LINE_UNITS_MAX)}</code>
            </>
          ) : (
            line
          )}
        </p>
      ))}
    </div>
  );
}

/** Returns the lines of a unified diff. A line that starts with none of `-`, `+` and space is a remark. */
function patchLines(before: EventNode | undefined, after: EventNode | undefined): string[] {
  const options = { context: 3, maxEditLength: CHANGED_LINES_MAX };
  const hunks = structuredPatch("", "", textOf(before), textOf(after), "", "", options)?.hunks;
  if (hunks === undefined) return [`More than ${number(CHANGED_LINES_MAX)} lines differ.`];
  if (hunks.length === 0)
    return [before?.valueBase64 === after?.valueBase64 ? "The value is the same." : "The bytes differ."];
  return hunks
    .flatMap(({ oldStart, lines }) => (oldStart > 1 ? [`Line ${number(oldStart)}`, ...lines] : lines))
    .map((line) => line.replace(/\p{Surrogate}/gu, "\n"));
}

/** Outer newlines stay on the first and last line, where they get marks. The added one ends the last line. */
function textOf(node: EventNode | undefined): string {
  if (node === undefined) return "";
  if (node.dir === true) return "(directory)\n";
  if (node.valueBase64 !== undefined) return `(binary, ${formatSize(valueOf(node).sizeBytes)})\n`;
  const [leading, content, trailing] = splitOuter(node.value ?? "");
  return `${leading.replaceAll("\n", OUTER_NEWLINE)}${content}${trailing.replaceAll("\n", OUTER_NEWLINE)}\n`;
}
