// The Keys page: the tree, the selected key, and recent changes in its directory.

import { changesBelow, changesNote } from "../changes/session-changes.ts";
import { ChangeLine } from "../changes/change-line.tsx";
import { Button } from "../parts/button.tsx";
import { Problem } from "../parts/problem.tsx";
import { linkTo } from "../route.ts";
import { mayWrite, me } from "../session/me.ts";
import { CreateButtons } from "./create-dialog.tsx";
import { DirectoryView } from "./directory-view.tsx";
import { drafts } from "./drafts.ts";
import { Editor } from "./editor.tsx";
import { HistoryLink, Path } from "./heading.tsx";
import { parentOf } from "./path.ts";
import { refresh, shown, type Shown } from "./shown.ts";
import { Tree } from "./tree.tsx";
import { ValueView } from "./value-view.tsx";
import { visibleKey, visibleStart } from "../parts/whitespace.ts";

const LIVE_LIMIT = 30;
const DENIED = "You do not have permission to read this key.";

export function KeysPage() {
  const now = shown.value;
  const directory = now.kind === "directory" ? now.key : parentOf(now.key);
  return (
    <main class={`keys shows-${now.kind}`}>
      <Tree />
      <section class="content" aria-live="off">
        <Content now={now} />
      </section>
      <LivePanel directory={directory} />
    </main>
  );
}

function Content({ now }: { readonly now: Shown }) {
  const draft = drafts.value.get(now.key);
  if (draft !== undefined) return <Editor key={now.key} draft={draft} now={now} />;
  // A permission can name a directory that does not exist yet, or that the user cannot read.
  const isGranted =
    mayWrite(`${now.key}/new`) &&
    me.value?.write.some((one) => one.replace(/\/?\*$/, "/*") === `${now.key}/*`) === true;
  const createButtons = isGranted && <CreateButtons directory={now.key} />;
  switch (now.kind) {
    case "loading":
      return <Path path={now.key} />;
    case "directory":
      return <DirectoryView key={now.key} path={now.key} />;
    case "value":
      return <ValueView key={now.key} value={now.value} />;
    case "missing":
      return (
        <>
          <header class="title">
            <Path path={now.key} />
            <HistoryLink path={now.key} />
          </header>
          <p class="note" role="status">
            {now.hasExpired
              ? "This key has expired."
              : now.last === null
                ? isGranted
                  ? "This directory does not exist. Its first key creates it."
                  : "Key not found."
                : "This key was deleted."}
          </p>
          {isGranted && <div class="buttons">{createButtons}</div>}
          {now.last?.bytes === null && now.last.text !== "" && (
            <div class="value plain gone">
              <pre>{visibleStart(now.last.text, 10_000)}</pre>
            </div>
          )}
        </>
      );
    case "problem":
      break;
  }
  return (
    <>
      <Path path={now.key} />
      <Problem text={now.isDenied ? DENIED : `Failed to read this key: ${now.message}`} />
      <div class="buttons">
        {createButtons}
        <Button onClick={refresh}>Retry</Button>
      </div>
    </>
  );
}

function LivePanel({ directory }: { readonly directory: string }) {
  const changes = changesBelow(directory, LIVE_LIMIT);
  const note = changesNote(changes.length === 0);
  return (
    <aside class="live" aria-label="Changes">
      <h2>
        Changes in <a href={linkTo("changes", directory)}>{visibleKey(directory || "/")}</a>
      </h2>
      {note !== null && <p class="note">{note}</p>}
      {changes.length > 0 && (
        <ul class="changes">
          {changes.map((change) => (
            <ChangeLine key={change.key} change={change} below={directory} />
          ))}
        </ul>
      )}
    </aside>
  );
}
