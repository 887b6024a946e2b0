// The Changes page: the history of a key or directory, followed by a live feed.

import { useSignal } from "@preact/signals";
import { Path } from "../keys/heading.tsx";
import { shellWord } from "../keys/path.ts";
import { me } from "../session/me.ts";
import { route } from "../route.ts";
import { Problem } from "../parts/problem.tsx";
import { useAges } from "../parts/ages.ts";
import { Button } from "../parts/button.tsx";
import { ChangeDialog } from "./change-dialog.tsx";
import { ChangeLine } from "./change-line.tsx";
import type { Change } from "./feed.ts";
import { useHistory, type Gap, type History } from "./history.ts";
import type { Row } from "./recent.ts";

const FIRST_ROWS = 200;

export function ChangesPage() {
  const isEach = useSignal(false);
  const isPaused = useSignal<readonly Row[] | null>(null);
  const limit = useSignal(FIRST_ROWS);
  // The page owns the dialog, because a later change to the key replaces its row.
  const opened = useSignal<Change | null>(null);
  const { key } = route.value;
  const history = useHistory(key, isEach.value ? "each" : "latest", limit.value);
  const ageOf = useAges();
  const changes = isPaused.value ?? history.changes;
  const showOlder = (): void => {
    limit.value *= 2;
    isPaused.value = null;
  };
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
      <Problem text={history.problem && `Failed to read earlier changes: ${history.problem}`} />
      <ul class="changes">
        {withGaps(changes, history).map((row) =>
          "id" in row ? (
            <ChangeLine
              key={row.id}
              change={row}
              below={key}
              ageOf={ageOf}
              onOpen={() => (opened.value = row)}
            />
          ) : (
            <li key={row.through} class="gap">
              The server no longer has the{" "}
              {row.from === row.through
                ? `change at index ${row.from}`
                : `changes from index ${row.from} to ${row.through}`}
              .
            </li>
          ),
        )}
      </ul>
      <HistoryStart history={history} onOlder={showOlder} />
      {opened.value !== null && <ChangeDialog change={opened.value} onClose={() => (opened.value = null)} />}
    </main>
  );
}

/** Inserts the gaps between the rows, newest first. A gap before rows that are not shown waits for them. */
function withGaps(rows: readonly Row[], { gaps, hasOlder }: History): readonly (Row | Gap)[] {
  const oldestIndex = hasOlder ? (rows.at(-1)?.index ?? 0) : 0;
  const shown = gaps.filter(({ through }) => through > oldestIndex);
  return [...rows, ...shown].toSorted((a, b) => indexOf(b) - indexOf(a));
}

function indexOf(row: Row | Gap): number {
  return "id" in row ? row.index : row.through;
}

/** Offers older changes, or states where the server's history starts. */
function HistoryStart({ history, onOlder }: { readonly history: History; readonly onOlder: () => void }) {
  const { changes, isLoading, hasOlder, startIndex, gaps, problem } = history;
  if (hasOlder) {
    return (
      <p class="buttons">
        <Button isDisabled={isLoading} onClick={onOlder}>
          Show older changes
        </Button>
      </p>
    );
  }
  if (isLoading) return <p class="note">Loading…</p>;
  if (problem !== null) return null;
  if (startIndex === 1)
    return (
      <p class="note">
        {changes.length + gaps.length === 0
          ? "No changes yet. They appear here as they happen."
          : "There are no earlier changes."}
      </p>
    );
  return (
    <p class="note">
      The server's history starts at index {startIndex}.
      {me.value?.isGateway === false && (
        <>
          {" "}
          To look further back, run <code>kvctl history {shellWord(route.value.key || "/")}</code> as root.
        </>
      )}
    </p>
  );
}
