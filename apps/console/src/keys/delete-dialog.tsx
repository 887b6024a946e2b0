// Confirms deletions, since clients react to them immediately. For a directory, the dialog shows the key
// count and requires typing the name.

import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { DELETION_EFFECTS, ownershipOf } from "../holders/ownership.ts";
import { FormDialog } from "../parts/form-dialog.tsx";
import { count } from "../parts/format.ts";
import { goTo } from "../route.ts";
import { requestJson } from "../session/api.ts";
import { encodeKey, nameOf, parentOf } from "./path.ts";
import { DirectoryClaim, ValueClaim, type KeyGroup } from "./undo-claims.tsx";
import { expiryOf, type StoredValue } from "./value.ts";
import { deleteDirectory, deleteValue, problemOf } from "./writes.ts";
import { visible } from "../parts/whitespace.ts";

export function DeleteValueDialog(props: { readonly value: StoredValue; readonly onClose: () => void }) {
  const { value, onClose } = props;
  const submit = (): Promise<string | null> =>
    problemOf(async () => {
      await deleteValue(value);
      goTo("keys", parentOf(value.key));
    });
  return (
    <FormDialog
      title={["Delete ", visible(nameOf(value.key)), "?"]}
      action="Delete"
      isDanger
      submit={submit}
      onClose={onClose}
    >
      <Effects value={value} />
    </FormDialog>
  );
}

function Effects({ value }: { readonly value: StoredValue }) {
  const ownership = ownershipOf(value.key, value.text, expiryOf(value));
  if (ownership === null) return <ValueClaim value={value} />;
  if (ownership === "claim")
    return <p>This key claims a queue item. {DELETION_EFFECTS.claim} This cannot be undone.</p>;
  return (
    <>
      <p>This key belongs to a lock or election. Deleting it cannot be undone.</p>
      <p class="note">
        <b>If it is the holder's key:</b> {DELETION_EFFECTS.holder}
      </p>
      <p class="note">
        <b>If it is a waiter's key:</b> {DELETION_EFFECTS.waiter}
      </p>
    </>
  );
}

interface Count {
  readonly hasLocks: boolean;
  readonly keys: number;
  readonly directories: number;
  readonly groups: readonly KeyGroup[];
}

export function DeleteDirectoryDialog(props: { readonly path: string; readonly onClose: () => void }) {
  const { path, onClose } = props;
  const inside = useSignal<Count | null>(null);
  const name = nameOf(path);
  // A tab or a newline cannot be typed into the field.
  const typed = name.trim() || name;
  const fetchCount = (): Promise<Count> => requestJson(`/ui/api/count${encodeKey(path)}/`);
  useEffect(() => void problemOf(async () => void (inside.value = await fetchCount())), []);
  const submit = async (_: object, gone: AbortSignal): Promise<string | null> => {
    const agreed = inside.value;
    let hasChanged = false;
    const problem = await problemOf(async () => {
      const now = await fetchCount();
      if (gone.aborted) return; // the user cancelled while the count was pending
      hasChanged = now.keys !== agreed?.keys || now.directories !== agreed.directories;
      inside.value = now;
      if (hasChanged) return;
      await deleteDirectory(path);
      goTo("keys", parentOf(path));
    });
    return hasChanged
      ? "The directory's contents have changed. Check the new count and confirm again."
      : problem;
  };
  return (
    <FormDialog
      title={["Delete ", visible(name), " and its contents?"]}
      action="Delete"
      isDanger
      fields={[{ name: "name", label: `Type ${typed} to confirm` }]}
      isDisabled={(values) => inside.value === null || ![name, typed].includes(values["name"] ?? "")}
      submit={submit}
      onClose={onClose}
    >
      <p>
        {inside.value === null ? "Counting…" : <b>{describe(inside.value)}</b>}
        {inside.value !== null &&
          " will be deleted, along with any hidden keys (_name), which are not counted."}
      </p>
      {inside.value !== null && <DirectoryClaim path={path} groups={inside.value.groups} />}
      {inside.value?.hasLocks === true && (
        <p class="warning">
          This also releases a lock or election. Its holder keeps working until its next heartbeat, although
          another client can acquire it immediately.
        </p>
      )}
    </FormDialog>
  );
}

function describe({ keys, directories }: Count): string {
  const inDirectories =
    directories === 0 ? "" : ` in ${count(directories, "subdirectory", "subdirectories")}`;
  return `${count(keys, "key")}${inDirectories}`;
}
