// Previews an import before applying it.

import { formatSize } from "@kv/shared/size";
import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useRef } from "preact/hooks";
import { Diff } from "../changes/change-line.tsx";
import { NOT_RESTORED } from "../holders/ownership.ts";
import { problemOf } from "../keys/writes.ts";
import { FormDialog } from "../parts/form-dialog.tsx";
import { notify, notifyProblem } from "../parts/notice.ts";
import { count } from "../parts/format.ts";
import type { Plan, Step } from "./plan.ts";
import { executeImport } from "./transfer.ts";
import { visibleKey, visibleKeys } from "../parts/whitespace.ts";

const SHOWN = 200;

export function ImportDialog(props: {
  readonly root: string;
  readonly plan: Plan;
  readonly onClose: () => void;
}) {
  const { root, plan, onClose } = props;
  const { steps, sameCount, clashes, owned } = plan;
  /** Completed steps, which a retry skips. */
  const done = useRef(new Set<Step>()).current;
  const doneCount = useSignal(0);
  const changedCount = steps.filter(({ now }) => now !== null).length;
  const newCount = steps.length - changedCount;
  const submit = (_: object, gone: AbortSignal): Promise<string | null> =>
    problemOf(async () => {
      const conflicts = await executeImport(
        steps.filter((step) => !done.has(step)),
        (step) => (doneCount.value = done.add(step).size),
        gone,
      );
      if (gone.aborted && done.size + conflicts.length < steps.length) {
        notifyProblem(`Import stopped after ${done.size} of ${count(steps.length, "entry", "entries")}.`);
        return;
      }
      const left = describeSkipped(conflicts);
      notify([`Imported ${count(done.size, "entry", "entries")}.`, left], {
        isProblem: conflicts.length > 0,
      });
    });
  return (
    <FormDialog
      title={["Import into ", visibleKey(root || "/")]}
      action={doneCount.value > 0 ? `${doneCount.value} of ${steps.length}…` : "Import"}
      isWide
      isDisabled={() => steps.length === 0}
      submit={submit}
      onClose={onClose}
    >
      <p>
        <b>{count(newCount, "new entry", "new entries")}</b>, <b>{count(changedCount, "changed value")}</b>,{" "}
        {count(sameCount, "entry", "entries")} unchanged. Keys that are not in the file are kept.
      </p>
      {clashes.length > 0 && (
        <p class="warning">
          Skipped because a directory conflicts with a value: {visibleKeys(clashes.slice(0, 10))}{" "}
          {clashes.length > 10 && " …"}
        </p>
      )}
      {owned.length > 0 && (
        <p class="warning">
          Skipped {count(owned.length, "key")}: {visibleKeys(owned.slice(0, 3))}
          {owned.length > 3 && " and others"}. {NOT_RESTORED}
        </p>
      )}
      <ul class="changes preview">
        {steps.slice(0, SHOWN).map((step) => (
          <StepLine key={step.key} step={step} />
        ))}
      </ul>
      {steps.length > SHOWN && (
        <p class="note">and {count(steps.length - SHOWN, "more entry", "more entries")}</p>
      )}
    </FormDialog>
  );
}

function describeSkipped(steps: readonly Step[]): ComponentChildren {
  if (steps.length === 0) return null;
  const keys = steps.slice(0, 5).map(({ key }) => key);
  return [` Skipped ${count(steps.length, "key")} (changed by another client): `, visibleKeys(keys), "."];
}

function textOf(value: Step["entry"]["value"]): string | null {
  return value instanceof Uint8Array ? `(binary, ${formatSize(value.length)})` : value;
}

function StepLine({ step }: { readonly step: Step }) {
  const { key, entry, now } = step;
  return (
    <li class={`change ${now === null ? "created" : "changed"}`}>
      <p>
        <span class="mark" />
        <code>
          {visibleKey(key)}
          {entry.value === null && "/"}
        </code>
        <span class="what">{now === null ? "new" : "changed"}</span>
      </p>
      <Diff before={textOf(now?.value ?? null)} after={textOf(entry.value)} />
    </li>
  );
}
