// Shows a directory and its actions.

import { useSignal } from "@preact/signals";
import { Button } from "../parts/button.tsx";
import { count } from "../parts/format.ts";
import { Problem } from "../parts/problem.tsx";
import { mayWrite, readableForm } from "../session/me.ts";
import { TransferButtons } from "../transfer/buttons.tsx";
import { CreateDialog } from "./create-dialog.tsx";
import { DeleteDirectoryDialog } from "./delete-dialog.tsx";
import { directory } from "./directories.ts";
import { Entries } from "./entries.tsx";
import { CommandHint, HistoryLink, Path } from "./heading.tsx";

type DialogKind = "key" | "directory" | "delete";

export function DirectoryView({ path }: { readonly path: string }) {
  const dialog = useSignal<DialogKind | null>(null);
  const found = directory(path);
  const isWritable = mayWrite(`${path}/new`);
  const close = (): void => void (dialog.value = null);
  const isBare =
    path === "" && found?.isLoading === false && found.problem === null && found.names.count === 0;
  const isDenied = isBare && readableForm(path) === null;
  return (
    <>
      <header class="title">
        <Path path={path} />
        <HistoryLink path={path} />
        {path !== "" && mayWrite(path) && (
          <Button icon="trash" kind="danger plain" onClick={() => (dialog.value = "delete")}>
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
      </ul>
      {found?.problem != null && <Problem text={`Failed to read this directory: ${found.problem}`} />}
      {isDenied && <p class="note">You do not have permission to read any keys.</p>}
      {isBare && !isDenied && (
        <p class="note">There are no keys yet.{isWritable && " Create one here or with a client."}</p>
      )}
      <p class="buttons">
        {isWritable && (
          <>
            <Button icon="plus" kind="main" onClick={() => (dialog.value = "key")}>
              New key
            </Button>
            <Button icon="folder" onClick={() => (dialog.value = "directory")}>
              New directory
            </Button>
          </>
        )}
        <TransferButtons root={path} isWritable={isWritable} />
        <CommandHint command="ls" path={path === "" ? "/" : path} />
      </p>
      {found !== undefined && <Entries path={path} found={found} />}
      {dialog.value === "delete" && <DeleteDirectoryDialog path={path} onClose={close} />}
      {(dialog.value === "key" || dialog.value === "directory") && (
        <CreateDialog directory={path} isDirectory={dialog.value === "directory"} onClose={close} />
      )}
    </>
  );
}
