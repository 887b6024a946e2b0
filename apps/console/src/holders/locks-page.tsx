// The Locks page: each lock or election below a directory, with its holder and then its waiters in order.

import { isV3Contender } from "@kv/shared/contender-keys";
import { useSignal } from "@preact/signals";
import { nameOf } from "../keys/path.ts";
import { readValue } from "../keys/shown.ts";
import { deleteValue, problemOf } from "../keys/writes.ts";
import { useAges, type AgeOf } from "../parts/ages.ts";
import { Button } from "../parts/button.tsx";
import { FormDialog } from "../parts/form-dialog.tsx";
import { count } from "../parts/format.ts";
import { Pager, Table } from "../parts/table.tsx";
import { linkTo } from "../route.ts";
import { ConsoleError } from "../session/api.ts";
import { mayWrite } from "../session/me.ts";
import { ListingHeader, Remaining, useListing, type HeldKey } from "./listing.tsx";
import { DELETION_EFFECTS, labelOf } from "./ownership.ts";
import { PREVIEW_UNITS } from "../keys/directories.ts";
import { visible, visibleKey, visiblePreview } from "../parts/whitespace.ts";

const PAGE_LOCKS = 20;

interface Lock {
  readonly key: string;
  readonly keyCount: number;
  /** The holder and the first waiters. */
  readonly keys: readonly HeldKey[];
}

export function LocksPage() {
  const listing = useListing<{ locks: readonly Lock[] }>("/ui/api/locks", PAGE_LOCKS);
  const { data, start, setStart, atMs, reload } = listing;
  const ageOf = useAges();
  return (
    <main class="page locks">
      <ListingHeader title="Locks" summary={data && count(data.total, "lock")} listing={listing}>
        No lock or election is held in this directory. Run <code>kvctl lock /locks/job -- COMMAND</code> to
        hold one.
      </ListingHeader>
      {data !== null && <Pager start={start} size={PAGE_LOCKS} total={data.total} onChange={setStart} />}
      {data?.locks.map((lock) => (
        <LockTable key={lock.key} lock={lock} atMs={atMs} ageOf={ageOf} onChange={reload} />
      ))}
      {data !== null && data.total > 0 && (
        <p class="note">
          The label of <code>kvctl lock</code> is <code>HOST:PID</code>. A program names its host and process
          in the <code>label</code> option of <code>lock()</code>. In an election, the label is the
          candidate's value.
        </p>
      )}
    </main>
  );
}

function LockTable(props: {
  readonly lock: Lock;
  readonly atMs: number;
  readonly ageOf: AgeOf;
  readonly onChange: () => void;
}) {
  const { lock, atMs, ageOf, onChange } = props;
  const deletingKey = useSignal<string | null>(null);
  // The dialog follows each poll, because a waiter can become the holder while it is open.
  const deleting = lock.keys.find(({ key }) => key === deletingKey.value);
  const role = deleting === lock.keys[0] ? "holder" : "waiter";
  const hasActions = lock.keys.some(({ key }) => mayWrite(key));
  const omittedCount = lock.keyCount - lock.keys.length;
  return (
    <section>
      <h2>
        <a href={linkTo("keys", lock.key)}>{visibleKey(lock.key)}</a>
        <span class="soft">{count(lock.keyCount - 1, "waiter")}</span>
      </h2>
      <Table
        label={lock.key}
        columns={["Position", "Label"]}
        numbers={["Fencing token", "Age", "Remaining"]}
        hasActions={hasActions}
      >
        {lock.keys.map((held, at) => (
          <tr key={held.key}>
            <td>{at === 0 ? <span class="holder">Holder</span> : `Waiter ${at}`}</td>
            <td>
              <Label held={held} />
            </td>
            <td class="figure">
              <a href={linkTo("keys", held.key)}>
                {isV3(held) ? held.createdIndex : visible(nameOf(held.key).replace(/^0+(?=\d)/, ""))}
              </a>
            </td>
            <td class="figure">{ageOf(held.createdIndex) ?? "–"}</td>
            <Remaining of={held} atMs={atMs} />
            {hasActions && (
              <td class="action">
                <Button kind="danger plain" onClick={() => (deletingKey.value = held.key)}>
                  Delete
                </Button>
              </td>
            )}
          </tr>
        ))}
      </Table>
      {omittedCount > 0 && <p class="note">and {count(omittedCount, "more waiter")}</p>}
      {deleting !== undefined && (
        <FormDialog
          title={[`Delete the ${role}'s key of `, visibleKey(lock.key), "?"]}
          action="Delete"
          isDanger
          submit={(_, gone) => problemOf(() => deleteKey(deleting, gone).then(onChange))}
          onClose={() => (deletingKey.value = null)}
        >
          <p>{DELETION_EFFECTS[role]} This cannot be undone.</p>
        </FormDialog>
      )}
    </section>
  );
}

function isV3({ key, lease }: HeldKey): boolean {
  return lease !== null && isV3Contender({ key, lease });
}

function Label({ held }: { readonly held: HeldKey }) {
  const { value } = held;
  const label = isV3(held) ? value : labelOf(value);
  if (label === "") return <span class="soft">none</span>;
  return <code class="side">{visiblePreview(label, PREVIEW_UNITS - (value.length - label.length))}</code>;
}

async function deleteKey({ key, value }: HeldKey, gone: AbortSignal): Promise<void> {
  const current = await readValue(key, new AbortController().signal);
  if (current === null) throw new ConsoleError("The key no longer exists.");
  if (!current.text.startsWith(value))
    throw new ConsoleError("Another client has changed this key. Nothing was written.");
  if (!gone.aborted) await deleteValue(current);
}
