// Shows a directory and its actions.

import { useSignal } from "@preact/signals";
import { Button } from "../parts/button.tsx";
import { count } from "../parts/format.ts";
import { Problem } from "../parts/problem.tsx";
import { mayWrite, readableForm } from "../session/me.ts";
import { TransferButtons } from "../transfer/buttons.tsx";
import { CreateButtons } from "./create-dialog.tsx";
import { DeleteDirectoryDialog } from "./delete-dialog.tsx";
import { directory } from "./directories.ts";
import { DirectoryTtl } from "./directory-ttl.tsx";
import { Entries } from "./entries.tsx";
import { CommandHint, HistoryLink, Path } from "./heading.tsx";

export function DirectoryView({ path }: { readonly path: string }) {
  const isDeleting = useSignal(false);
  const found = directory(path);
  const isWritable = mayWrite(`${path}/new`);
  const isBare =
    path === "" && found?.isLoading === false && found.problem === null && found.names.count === 0;
  const isDenied = isBare && readableForm(path) === null;
  return (
    <>
      <header class="title">
        <Path path={path} />
        <HistoryLink path={path} />
        {path !== "" && mayWrite(path) && (
          <Button icon="trash" kind="danger plain" onClick={() => (isDeleting.value = true)}>
            Delete
          </Button>
        )}
      </header>
      <ul class="facts">
        <li>directory</li>
        {!isDenied && (
          <li>
            {found === undefined || (found.isLoading && found.names.count === 0)
              ? "reading…"
              : count(found.names.count, "entry", "entries")}
          </li>
        )}
        {path !== "" && readableForm(path) !== null && <DirectoryTtl path={path} />}
      </ul>
      {found?.problem != null && <Problem text={`Failed to read this directory: ${found.problem}`} />}
      {isDenied && <p class="note">You do not have permission to read any keys.</p>}
      {isBare && !isDenied && (
        <p class="note">There are no keys yet.{isWritable && " Create one here or with a client."}</p>
      )}
      <div class="buttons">
        {isWritable && <CreateButtons directory={path} />}
        <TransferButtons root={path} isWritable={isWritable} />
        <CommandHint command="ls" path={path === "" ? "/" : path} />
      </div>
      {found !== undefined && <Entries path={path} found={found} />}
      {isDeleting.value && <DeleteDirectoryDialog path={path} onClose={() => (isDeleting.value = false)} />}
    </>
  );
}
