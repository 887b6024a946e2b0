// Breadcrumbs for the selected key.

import { IconButton } from "../parts/button.tsx";
import { copy } from "../parts/clipboard.ts";
import { Icon } from "../parts/icon.tsx";
import { linkTo, type Page } from "../route.ts";
import { shellWord } from "./path.ts";
import { visible } from "../parts/whitespace.ts";

export function Path({ path, page = "keys" }: { readonly path: string; readonly page?: Page }) {
  const parts = path.split("/").slice(1);
  return (
    <h1 class="path">
      <a href={linkTo(page)} aria-label="All keys">
        /
      </a>
      {parts.map((part, at) => (
        <>
          {at > 0 && <span class="slash">/</span>}
          {at === parts.length - 1 ? (
            <b>{visible(part)}</b>
          ) : (
            <a href={linkTo(page, `/${parts.slice(0, at + 1).join("/")}`)}>{visible(part)}</a>
          )}
        </>
      ))}
      {path !== "" && page === "keys" && (
        <IconButton icon="copy" label="Copy key" onClick={() => void copy(path)} />
      )}
    </h1>
  );
}

/** Links to the changes of a key or directory. */
export function HistoryLink({ path }: { readonly path: string }) {
  return (
    <a class="button plain" href={linkTo("changes", path)}>
      <Icon name="history" />
      History
    </a>
  );
}

/** Shows the equivalent kvctl command, with the key quoted for the shell. */
export function CommandHint({ command, path }: { readonly command: string; readonly path: string }) {
  return <code class="hint">{`kvctl ${command} ${shellWord(path)}`}</code>;
}
