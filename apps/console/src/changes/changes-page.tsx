// The Changes page: recent key events, followed by a live feed.

import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { Path } from "../keys/heading.tsx";
import { route } from "../route.ts";
import { number } from "../parts/format.ts";
import { Problem } from "../parts/problem.tsx";
import { me } from "../session/me.ts";
import { ChangeDialog } from "./change-dialog.tsx";
import { ChangeLine } from "./change-line.tsx";
import { changesBelow, missedAfter, emptyFeedText, type Change } from "./feed.ts";
import { loadHistory } from "./history.ts";

const SHOWN = 200;

export function ChangesPage() {
  const isEach = useSignal(false);
  const isPaused = useSignal<ReturnType<typeof changesBelow> | null>(null);
  const problem = useSignal<string | null>(null);
  // The page owns the dialog, because a later change to the key replaces its row.
  const opened = useSignal<Change | null>(null);
  useEffect(() => {
    opened.value = null; // the next user may lack permission to see it
    const loading = new AbortController();
    void loadHistory(loading.signal).then((message) => (problem.value = message));
    return () => loading.abort();
  }, [me.value]);
  const { key } = route.value;
  const changes = isPaused.value ?? changesBelow(key, isEach.value, SHOWN);
  return (
    <main class="page">
      <header class="title">
        <Path path={key} page="changes" />
        <label class="check">
          <input
            type="checkbox"
            checked={isEach.value}
            onChange={(event) => {
              isEach.value = event.currentTarget.checked;
              isPaused.value = null;
            }}
          />
          Show every change
        </label>
        <label class="check">
          <input
            type="checkbox"
            checked={isPaused.value !== null}
            onChange={(event) => (isPaused.value = event.currentTarget.checked ? changes : null)}
          />
          Pause
        </label>
      </header>
      <Problem text={problem.value && `Failed to read earlier changes: ${problem.value}`} />
      {missedAfter.value !== null && (
        <p class="note" role="status">
          Changes after index {number(missedAfter.value)} may be missing because this tab was hidden,
          disconnected or too slow.
        </p>
      )}
      {changes.length === 0 ? (
        <p class="note">{emptyFeedText()} Changes appear here as they happen.</p>
      ) : (
        <ul class="changes">
          {changes.map((change) => (
            <ChangeLine
              key={isEach.value ? change.index : change.key}
              change={change}
              below={key}
              onOpen={() => (opened.value = change)}
            />
          ))}
        </ul>
      )}
      {opened.value !== null && <ChangeDialog change={opened.value} onClose={() => (opened.value = null)} />}
    </main>
  );
}
