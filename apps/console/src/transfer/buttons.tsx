// The Export and Import buttons for the selected directory.

import { signal, useSignal } from "@preact/signals";
import { nameOf } from "../keys/path.ts";
import { describeError } from "../keys/writes.ts";
import { Button } from "../parts/button.tsx";
import { download, pickFile } from "../parts/files.ts";
import { notifyProblem } from "../parts/notice.ts";
import { count } from "../parts/format.ts";
import { EntryError, parseEntries, textInFile } from "./entries.ts";
import { ImportDialog } from "./import-dialog.tsx";
import { planImport, type Plan } from "./plan.ts";
import { exportTree, readTree } from "./transfer.ts";

const isBusy = signal(false);

/** The Import button appears only if `isWritable` is set. */
export function TransferButtons({
  root,
  isWritable,
}: {
  readonly root: string;
  readonly isWritable: boolean;
}) {
  const plan = useSignal<Plan | null>(null);
  const save = async (): Promise<void> => {
    const { text, unknownLeases } = await exportTree(root);
    download(`${nameOf(root) || "keys"}.jsonl`, [text]);
    if (unknownLeases === 0) return;
    notifyProblem(
      `Could not read ${count(unknownLeases, "lease")}, which may belong to another user. The attached keys were exported with a TTL of 1 second.`,
    );
  };
  const load = async (): Promise<void> => {
    const file = await pickFile();
    if (file === null) return;
    const entries = parseEntries(textInFile(new Uint8Array(await file.arrayBuffer())));
    plan.value = planImport(entries, root, await readTree(root));
  };
  return (
    <>
      <Button icon="down" isDisabled={isBusy.value} onClick={() => void busily(save)}>
        Export
      </Button>
      {isWritable && (
        <Button icon="up" isDisabled={isBusy.value} onClick={() => void busily(load)}>
          Import
        </Button>
      )}
      {plan.value !== null && (
        <ImportDialog root={root} plan={plan.value} onClose={() => (plan.value = null)} />
      )}
    </>
  );
}

async function busily(act: () => Promise<void>): Promise<void> {
  isBusy.value = true;
  try {
    await act();
  } catch (error) {
    notifyProblem(error instanceof EntryError ? error.message : describeError(error));
  } finally {
    isBusy.value = false;
  }
}
