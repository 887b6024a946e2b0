// A value to change. What others do to it meanwhile is said, and nobody's text is lost.

import type { TargetedKeyboardEvent } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { Side } from "../changes/change-line.tsx";
import { difference } from "../changes/difference.ts";
import { Button } from "../parts/button.tsx";
import { Code, COLOURED_UNITS, LineNumbers } from "./code.tsx";
import {
  changeDraft,
  createFromDraft,
  dropDraft,
  hasChanged,
  isOvertaken,
  overwrite,
  saveDraft,
  type Draft,
} from "./drafts.ts";
import { Path } from "./heading.tsx";
import { isJson } from "./json.ts";
import type { Shown } from "./shown.ts";
import type { StoredValue } from "./value.ts";
import { Facts } from "./value-view.tsx";

/** More of what somebody else has written is not shown beside one's own text. */
const THEIRS_UNITS = 200_000;

export function Editor({ draft, now }: { readonly draft: Draft; readonly now: Shown }) {
  const { base, text, isSaving, problem } = draft;
  const { key } = base;
  const theirs = !isSaving && now.kind === "value" && isOvertaken(draft, now.value) ? now.value : null;
  const isGone = !isSaving && now.kind === "missing";
  const isLocked = isSaving || theirs !== null || isGone;
  // What is long stays plain: the browser has enough to do with it.
  const hasColours = base.isJson && draft.initialText.length <= COLOURED_UNITS;
  const isBroken = base.isJson && !isJson(text);
  const field = useRef<HTMLTextAreaElement>(null);
  // Before anything is painted: what is typed next belongs into it.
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
      {theirs !== null && (
        <section class="conflict" role="alert">
          <h2>This key was changed while you were editing. Your text is here.</h2>
          <Theirs before={base} now={theirs} />
          <p class="buttons">
            <Button onClick={() => dropDraft(key)}>Take theirs</Button>
            <Button kind="danger" onClick={() => void overwrite(key, theirs)}>
              Overwrite with mine
            </Button>
          </p>
        </section>
      )}
      {isGone && (
        <section class="conflict" role="alert">
          <h2>
            This key {now.hasExpired ? "has expired" : "was deleted"} while you were editing. Your text is
            here.
          </h2>
          <p class="buttons">
            <Button onClick={() => dropDraft(key)}>Leave it deleted</Button>
            <Button kind="main" onClick={() => void createFromDraft(key)}>
              Create it again with mine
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
      {isBroken && <p class="warning">This is not JSON any more. It will be saved as it stands.</p>}
      {problem !== null && theirs === null && (
        <p class="problem" role="alert">
          {problem}
        </p>
      )}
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
 * Tab indents, as people expect of a place for YAML; Shift and Tab lead away. To the button "Save" it must not lead: who
 * types on without looking would press that with the next blank.
 */
function indentByTab(event: TargetedKeyboardEvent<HTMLTextAreaElement>): void {
  if (event.key !== "Tab" || event.shiftKey || event.ctrlKey || event.altKey || event.metaKey) return;
  event.preventDefault();
  const { value, readOnly } = event.currentTarget;
  // Unlike a new value this can be taken back with Ctrl Z.
  if (!readOnly) document.execCommand("insertText", false, /^\t/m.test(value) ? "\t" : "  ");
}

/** What somebody else has written, and first what differs: in a long text nobody would find that. */
function Theirs({ before, now }: { readonly before: StoredValue; readonly now: StoredValue }) {
  if (now.bytes !== null) return <pre class="theirs">(not text)</pre>;
  const [old, next] = difference(before.text, now.text);
  return (
    <>
      <Side sign="−" label="before" parts={old} />
      <Side sign="+" label="after" parts={next} />
      <pre class="theirs">
        {now.text.slice(0, THEIRS_UNITS)}
        {now.text.length > THEIRS_UNITS && "…"}
      </pre>
    </>
  );
}

function Ttl({ draft, now }: { readonly draft: Draft; readonly now: Shown }) {
  const { base, ttl } = draft;
  // Somebody may give it a time while it is edited.
  const present = now.kind === "value" && !isOvertaken(draft, now.value) ? now.value : base;
  const hasTtl = present.expiresAtMs !== null;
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
        {hasTtl && <option value="keep">as before</option>}
        <option value="never">never</option>
        <option value="in">in seconds</option>
      </select>
      {ttl !== null && ttl !== "" && (
        <input
          type="text"
          inputMode="numeric"
          aria-label="Seconds until it expires"
          size={8}
          value={ttl}
          onInput={(event) => put(event.currentTarget.value || " ")}
        />
      )}
    </label>
  );
}
