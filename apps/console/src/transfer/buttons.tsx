// The Export and Import buttons for the selected directory.

import { useSignal } from "@preact/signals";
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

/** The Import button appears only if `isWritable` is set. */
export function TransferButtons(props: { readonly root: string; readonly isWritable: boolean }) {
  const { root, isWritable } = props;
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
      <Button icon="down" onClick={() => save().catch(report)}>
        Export
      </Button>
      {isWritable && (
        <Button icon="up" onClick={() => load().catch(report)}>
          Import
        </Button>
      )}
      {plan.value !== null && (
        <ImportDialog root={root} plan={plan.value} onClose={() => (plan.value = null)} />
      )}
    </>
  );
}

function report(error: unknown): void {
  notifyProblem(error instanceof EntryError ? error.message : describeError(error));
}
