// Searches paths and values. A full key path opens that key directly, even if it is hidden.

import { useSignal } from "@preact/signals";
import { useRef } from "preact/hooks";
import { keyOfPath, pathOfKey } from "../../../../packages/store/src/key-space/key-mapping.ts";
import { isUnwatched } from "../changes/history.ts";
import { encodeKey, tidyKey } from "../keys/path.ts";
import { readNodes } from "../keys/value.ts";
import { problemOf } from "../keys/writes.ts";
import { readableDirectories } from "../live/patterns.ts";
import { useView, type Source } from "../live/view.ts";
import { Icon } from "../parts/icon.tsx";
import { useShortcut } from "../parts/shortcuts.ts";
import { goTo } from "../route.ts";
import { ignoreNotFound, messageOf, requestJson } from "../session/api.ts";
import { me } from "../session/me.ts";
import { visibleKey, visibleParts, type Parts } from "../parts/whitespace.ts";

/** The context that the server returns on each side of a match. */
const AROUND_UNITS = 60;

/** The debounce delay, since searches are expensive for the server. */
const TYPING_MS = 250;

interface Hit {
  readonly key: string;
  readonly dir: boolean;
  /** The match and its context in the value, or null if the path matched. */
  readonly around: readonly [string, string, string] | null;
}

interface Found {
  readonly text: string;
  readonly hits: readonly Hit[];
  readonly hasMore: boolean;
}

/** Searches the readable directories. Any change can add or remove a hit, so it repeats the search. */
function searchFor(text: string): Source<Found> {
  return {
    read: (gone, previous) => find(text, gone, previous?.text === text ? 0 : TYPING_MS),
    // The server does not report the index of a search, so all events since its start count as later.
    follow: { apply: () => null },
    isPolled: () => isUnwatched(""),
  };
}

async function find(text: string, gone: AbortSignal, delayMs: number): Promise<Found> {
  await new Promise((resolve) => setTimeout(resolve, delayMs));
  const query = new URLSearchParams({ text });
  const search = (directory: string): Promise<Found> =>
    requestJson(`/ui/api/find${encodeKey(directory)}/?${query}`, { signal: gone });
  // A permission can refer to a directory that does not exist yet.
  const results = await Promise.all(
    readableDirectories(me.value?.read ?? []).map((directory) => search(directory).catch(ignoreNotFound)),
  );
  const responses = results.filter((result) => result !== null);
  return {
    text,
    hits: responses.flatMap(({ hits }) => hits),
    hasMore: responses.some(({ hasMore }) => hasMore),
  };
}

/** Returns the path of a typed key. A v3 key such as `/a//b` or `/_x` is stored at an escaped path. */
async function pathOfTyped(typed: string): Promise<string> {
  const [plain, escaped] = [tidyKey(typed), pathOfKey(typed)];
  let existing: string | undefined;
  // After a failed read, the page of the plain path reports the error.
  if (plain !== escaped)
    await problemOf(async () => {
      const { nodes } = await readNodes(
        plain === typed ? [plain, escaped] : [escaped],
        new AbortController().signal,
      );
      existing = nodes[0]?.key;
    });
  return existing ?? plain;
}

export function SearchBox() {
  const field = useRef<HTMLInputElement>(null);
  const text = useSignal("");
  const chosen = useSignal(0);
  const typed = text.value.trim();
  const isKey = typed.startsWith("/");
  const { data, error } = useView(typed, typed === "" || typed === "/" ? null : searchFor(typed));
  const found = data?.text === typed ? data : null;
  const hits = found?.hits ?? [];

  useShortcut("/", () => field.current?.focus());

  const open = (key: string): void => {
    text.value = "";
    field.current?.blur();
    goTo("keys", key);
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const hit = hits[chosen.value];
    if (event.key === "Escape") {
      text.value = "";
      field.current?.blur();
    } else if (event.key === "ArrowDown") chosen.value = Math.min(hits.length - 1, chosen.value + 1);
    else if (event.key === "ArrowUp") chosen.value = Math.max(isKey ? -1 : 0, chosen.value - 1);
    else if (event.key === "Enter" && hit !== undefined) open(hit.key);
    else if (event.key === "Enter" && isKey) void pathOfTyped(typed).then(open);
    else return;
    event.preventDefault();
    document.getElementById(`hit-${chosen.value}`)?.scrollIntoView({ block: "nearest" });
  };
  return (
    <search class="search">
      <Icon name="search" />
      <input
        ref={field}
        type="text"
        role="combobox"
        aria-label="Search keys and values"
        aria-expanded={hits.length > 0}
        aria-controls="hits"
        aria-activedescendant={hits[chosen.value] !== undefined ? `hit-${chosen.value}` : undefined}
        placeholder="Search keys and values"
        autocomplete="off"
        spellcheck={false}
        value={text.value}
        onInput={(event) => {
          text.value = event.currentTarget.value;
          // Enter opens a typed key, unless the user selects a hit.
          chosen.value = text.value.trim().startsWith("/") ? -1 : 0;
        }}
        onKeyDown={onKeyDown}
      />
      <kbd>/</kbd>
      {typed !== "" && (
        <div class="found">
          <p role="status">{statusText(isKey && chosen.value < 0, found, error && messageOf(error))}</p>
          <ul id="hits" role="listbox" aria-label="Search results">
            {hits.map((hit, at) => (
              <li
                key={hit.key}
                id={`hit-${at}`}
                role="option"
                aria-selected={at === chosen.value}
                onPointerDown={(event) => event.preventDefault()}
                onClick={() => open(hit.key)}
              >
                <code>
                  {visibleKey(hit.dir ? hit.key : (keyOfPath(hit.key) ?? hit.key))}
                  {hit.dir && "/"}
                </code>
                {hit.around !== null && <code class="side">{visibleParts(withEllipses(hit.around))}</code>}
              </li>
            ))}
          </ul>
        </div>
      )}
    </search>
  );
}

/** Shows where the server has cut the context, so that whitespace there is not taken for the value's end. */
function withEllipses([before, match, after]: Parts): Parts {
  return [
    before.length < AROUND_UNITS ? before : `…${before}`,
    match,
    after.length < AROUND_UNITS ? after : `${after}…`,
  ];
}

function statusText(isKey: boolean, found: Found | null, problem: string | null): string {
  if (isKey) return "Press Enter to open this key.";
  if (problem !== null) return problem;
  if (readableDirectories(me.value?.read ?? []).length === 0)
    return "You do not have permission to search any directory.";
  if (found === null) return "Searching…";
  if (found.hasMore) return "Showing the first matches only.";
  return found.hits.length === 0 ? "No matches." : `${found.hits.length} found.`;
}
