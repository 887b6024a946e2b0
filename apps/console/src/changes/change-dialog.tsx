// Shows the whole diff of one change, and offers to revert it.

import { useSignal } from "@preact/signals";
import { structuredPatch } from "diff";
import { useEffect, useMemo } from "preact/hooks";
import { isRemoval } from "../keys/names.ts";
import { valueOf } from "../keys/value.ts";
import { problemOf } from "../keys/writes.ts";
import type { EventNode, KeyEvent } from "../live/messages.ts";
import { FormDialog } from "../parts/form-dialog.tsx";
import { number, size } from "../parts/format.ts";
import { Problem } from "../parts/problem.tsx";
import { mayWrite } from "../session/me.ts";
import type { Change } from "./feed.ts";
import { loadEvent } from "./history.ts";
import { obstacleToRevert, revert } from "./revert.ts";

/** Limits on the diff, whose cost is quadratic in the changed lines, and on what the browser must lay out. */
const CHANGED_LINES_MAX = 1_000;
const LINE_UNITS_MAX = 20_000;

export function ChangeDialog({ change, onClose }: { readonly change: Change; readonly onClose: () => void }) {
  const loaded = useSignal(change.event);
  const problem = useSignal<string | null>(null);
  useEffect(() => {
    const loading = new AbortController();
    if (loaded.value === null) {
      void loadEvent(change, loading.signal).then((result) => {
        if (typeof result === "string") problem.value = result;
        else loaded.value = result;
      });
    }
    return () => loading.abort();
  }, []);
  const event = loaded.value;
  const obstacle = event === null ? null : obstacleToRevert(event, Date.now());
  const isOffered = event !== null && obstacle === null && mayWrite(change.key);
  return (
    <FormDialog
      title={`${change.key} ${change.kind} at index ${number(change.index)}`}
      action={isOffered ? "Revert" : null}
      isDanger
      isWide
      submit={(_, gone) => problemOf(async () => (event === null ? undefined : revert(event, gone)))}
      onClose={onClose}
    >
      {event === null ? problem.value === null && <p>Loading…</p> : <Patch event={event} />}
      <Problem text={problem.value} />
      {mayWrite(change.key) && event !== null && <p>{obstacle ?? effectOf(event)}</p>}
    </FormDialog>
  );
}

function effectOf({ prevNode }: KeyEvent): string {
  const condition = "unless the key has changed since.";
  if (prevNode === undefined) return `Revert deletes this key, ${condition}`;
  const ttl = prevNode.expiration === undefined ? "without an expiry" : "with a TTL";
  return `Revert restores the previous value ${prevNode.lease === undefined ? ttl : "with its lease"}, ${condition}`;
}

function Patch({ event }: { readonly event: KeyEvent }) {
  const lines = useMemo(() => patchLines(event), [event]);
  return (
    <div class="patch" role="region" aria-label="Diff" tabIndex={0}>
      {lines.map((line, at) => (
        <p key={at} class={{ "-": "before", "+": "after" }[line.charAt(0)]}>
          {/^[-+ ]/.test(line) ? (
            <>
              <span>{line.charAt(0)}</span>
              <code>
                {line.length > LINE_UNITS_MAX ? `${line.slice(1, LINE_UNITS_MAX)}…` : line.slice(1)}
              </code>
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
function patchLines(event: KeyEvent): string[] {
  const [before, after] = [textOf(event.prevNode), isRemoval(event) ? "" : textOf(event.node)];
  const options = { context: 3, maxEditLength: CHANGED_LINES_MAX };
  const hunks = structuredPatch("", "", before, after, "", "", options)?.hunks;
  if (hunks === undefined) return [`More than ${number(CHANGED_LINES_MAX)} lines differ.`];
  if (hunks.length === 0)
    return [
      event.prevNode?.valueBase64 === event.node.valueBase64 ? "The value is the same." : "The bytes differ.",
    ];
  return hunks.flatMap(({ oldStart, lines }) =>
    oldStart > 1 ? [`Line ${number(oldStart)}`, ...lines] : lines,
  );
}

/** The added newline keeps the diff from remarking on a missing one, and shows an existing one as a line. */
function textOf(node: EventNode | undefined): string {
  if (node === undefined) return "";
  return `${node.valueBase64 === undefined ? (node.value ?? "") : `(binary, ${size(valueOf(node).sizeBytes)})`}\n`;
}
