// The value editor. It reports concurrent changes, so neither side's text is lost silently.

import type { TargetedKeyboardEvent } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { Diff } from "../changes/change-line.tsx";
import { Button } from "../parts/button.tsx";
import { Problem } from "../parts/problem.tsx";
import { Code, COLOURED_UNITS, LineNumbers } from "./code.tsx";
import {
  changeDraft,
  createFromDraft,
  dropDraft,
  hasChanged,
  hasConflict,
  overwrite,
  saveDraft,
  type Draft,
} from "./drafts.ts";
import { Path } from "./heading.tsx";
import { isJson } from "./json.ts";
import type { Shown } from "./shown.ts";
import type { StoredValue } from "./value.ts";
import { Facts } from "./value-view.tsx";
import { visible, visibleStart } from "../parts/whitespace.ts";

/** The maximum length shown of a conflicting value. */
const CONFLICT_VALUE_UNITS = 200_000;

export function Editor({ draft, now }: { readonly draft: Draft; readonly now: Shown }) {
  const { base, text, isSaving, problem } = draft;
  const { key } = base;
  const conflicting = !isSaving && now.kind === "value" && hasConflict(draft, now.value) ? now.value : null;
  const isGone = !isSaving && now.kind === "missing";
  const isLocked = isSaving || conflicting !== null || isGone;
  // Skip highlighting for long values, which are slow enough to edit already.
  const hasColours = base.isJson && draft.initialText.length <= COLOURED_UNITS;
  const isBroken = base.isJson && !isJson(text);
  const field = useRef<HTMLTextAreaElement>(null);
  // Focus before the first paint, so that no keystroke is lost.
  useLayoutEffect(() => field.current?.focus(), []);

  const save = (): void => {
    if (isLocked) return;
    if (hasChanged(draft)) void saveDraft(key);
    else dropDraft(key);
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    if ((event.ctrlKey || event.metaKey) && event.key.toLowerCase() === "s") {
      event.preventDefault();
      save();
    } else if (event.key === "Escape" && !hasChanged(draft)) dropDraft(key);
  };
  return (
    <div class="editor" onKeyDown={onKeyDown}>
      <header class="title">
        <Path path={key} />
      </header>
      <Facts value={base} />
      {conflicting !== null && (
        <section class="conflict" role="alert">
          <h2>This key was changed while you were editing. Your draft is below.</h2>
          <ConflictingValue before={base} now={conflicting} />
          <p class="buttons">
            <Button onClick={() => dropDraft(key)}>Discard my draft</Button>
            <Button kind="danger" onClick={() => overwrite(key, conflicting)}>
              Overwrite
            </Button>
          </p>
        </section>
      )}
      {isGone && (
        <section class="conflict" role="alert">
          <h2>
            This key {now.hasExpired ? "expired" : "was deleted"} while you were editing. Your draft is below.
          </h2>
          <p class="buttons">
            <Button onClick={() => dropDraft(key)}>Discard my draft</Button>
            <Button kind="main" onClick={() => createFromDraft(key)}>
              Recreate key
            </Button>
          </p>
        </section>
      )}
      <div class={`value ${hasColours ? "json" : "plain"}`}>
        {hasColours && <LineNumbers text={text} />}
        <div class="layers">
          {hasColours && (
            <pre aria-hidden="true">
              <Code text={text} />
              {"\n"}
            </pre>
          )}
          <textarea
            ref={field}
            aria-label={`Value of ${key}`}
            spellcheck={false}
            autocapitalize="none"
            autocomplete="off"
            readOnly={isSaving}
            rows={
              hasColours ? text.split("\n").length : Math.min(30, Math.max(6, text.split("\n").length + 1))
            }
            value={text}
            onInput={(event) => changeDraft(key, { text: event.currentTarget.value })}
            onKeyDown={indentByTab}
          />
        </div>
      </div>
      {text !== text.trim() && (
        <p class="note">
          The value has outer whitespace: <code>{visible(text, (content) => content && "…")}</code>
        </p>
      )}
      {isBroken && <p class="warning">This is not valid JSON. It will be saved as typed.</p>}
      {conflicting === null && <Problem text={problem} />}
      <p class="buttons">
        <Button kind="main" isDisabled={isLocked} onClick={save}>
          {isSaving ? "Saving…" : "Save"}
        </Button>
        <Button onClick={() => dropDraft(key)}>Cancel</Button>
        <Ttl draft={draft} now={now} />
      </p>
    </div>
  );
}

/**
 * Makes Tab indent, as users expect when editing YAML. Shift+Tab leaves the field. If Tab moved the focus to
 * Save, the next space typed would save a half-finished value.
 */
function indentByTab(event: TargetedKeyboardEvent<HTMLTextAreaElement>): void {
  if (event.key !== "Tab" || event.shiftKey || event.ctrlKey || event.altKey || event.metaKey) return;
  event.preventDefault();
  const { value, readOnly } = event.currentTarget;
  // Unlike assigning the value, execCommand preserves the Ctrl+Z history.
  if (!readOnly) document.execCommand("insertText", false, /^\t/m.test(value) ? "\t" : "  ");
}

/** Shows the conflicting value, with a diff first because changes are hard to find in long text. */
function ConflictingValue({ before, now }: { readonly before: StoredValue; readonly now: StoredValue }) {
  if (now.bytes !== null) return <pre class="theirs">(binary)</pre>;
  return (
    <>
      <Diff before={before.text} after={now.text} />
      <pre class="theirs">{visibleStart(now.text, CONFLICT_VALUE_UNITS)}</pre>
    </>
  );
}

function Ttl({ draft, now }: { readonly draft: Draft; readonly now: Shown }) {
  const { base, ttl } = draft;
  // Another client may set a TTL during the edit.
  const present = now.kind === "value" && !hasConflict(draft, now.value) ? now.value : base;
  const hasTtl = present.expiresAtMs !== null || present.lease !== null;
  const unchanged = hasTtl ? "keep" : "never";
  const put = (next: string | null): void => changeDraft(base.key, { ttl: next });
  const choose = (choice: string): void => put(choice === unchanged ? null : choice === "never" ? "" : "60");
  return (
    <label class="ttl">
      Expires{" "}
      <select
        value={ttl === null ? unchanged : ttl === "" ? "never" : "in"}
        onChange={(event) => choose(event.currentTarget.value)}
      >
        {hasTtl && <option value="keep">{present.lease === null ? "keep TTL" : "with its lease"}</option>}
        <option value="never">never</option>
        <option value="in">in seconds</option>
      </select>
      {ttl !== null && ttl !== "" && (
        <input
          type="text"
          inputMode="numeric"
          aria-label="TTL (seconds)"
          size={8}
          value={ttl}
          onInput={(event) => put(event.currentTarget.value || " ")}
        />
      )}
    </label>
  );
}
