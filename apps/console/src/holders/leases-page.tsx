// The Leases page, for root: each lease's owner, remaining time and keys, and its revocation.

import { bytesToText } from "@kv/shared/byte-strings";
import { useSignal } from "@preact/signals";
import { describeError, problemOf } from "../keys/writes.ts";
import { Button } from "../parts/button.tsx";
import { FormDialog } from "../parts/form-dialog.tsx";
import { clock, count } from "../parts/format.ts";
import { notify } from "../parts/notice.ts";
import { usePoll } from "../parts/poll.ts";
import { Problem } from "../parts/problem.tsx";
import { Pager, Table } from "../parts/table.tsx";
import { linkTo } from "../route.ts";
import { Code, isCode, messageOf, requestJson } from "../session/api.ts";
import { me } from "../session/me.ts";
import { Remaining, TitleBar, useSelection } from "./listing.tsx";
import { visible, visibleKey } from "../parts/whitespace.ts";

const PAGE_ROWS = 50;

/** A v3 lease can have any number of keys. */
const LISTED_KEYS_MAX = 1_000;

interface Lease {
  readonly id: string;
  readonly ttl: number;
  readonly remaining: number;
  readonly keyCount: number;
  readonly owner: string | null;
  /** One of its keys, which identifies the application. */
  readonly firstKey?: string;
}

export function LeasesPage() {
  const selection = useSelection();
  const { text, start, setStart } = selection;
  const query = new URLSearchParams({ text: text.trim(), start: String(start), limit: String(PAGE_ROWS) });
  const { data, error, atMs, reload } = usePoll<{ total: number; leases: Lease[] }>(
    `/ui/api/leases?${query}`,
  );
  const opened = useSignal<{ readonly id: string; readonly isRevoking: boolean } | null>(null);
  const isWritable = me.value?.isReadOnly === false;
  return (
    <main class="page">
      <TitleBar title="Leases" summary={data && count(data.total, "lease")} selection={selection} />
      {isCode(error, Code.FeatureLevelTooLow) ? (
        <p class="note">Leases are off. {messageOf(error)}</p>
      ) : (
        <Problem text={error && `Failed to read the leases: ${messageOf(error)}`} />
      )}
      {data?.total === 0 && (
        <p class="note">{text === "" ? "There are no leases." : "Nothing matches the filter."}</p>
      )}
      {data !== null && data.total > 0 && (
        <>
          <Pager start={start} size={PAGE_ROWS} total={data.total} onChange={setStart} />
          <Table
            label="Leases"
            columns={["ID", "Owner", "Keys"]}
            numbers={["TTL", "Remaining"]}
            hasActions={isWritable}
          >
            {data.leases.map(({ id, owner, firstKey, keyCount, ttl, remaining }) => (
              <tr key={id}>
                <td>
                  <code>{id}</code>
                </td>
                <td>{owner == null ? <span class="soft">none</span> : visible(owner)}</td>
                <td>
                  {firstKey === undefined ? (
                    <span class="soft">{keyCount === 0 ? "none" : "a very long key"}</span>
                  ) : (
                    <a href={linkTo("keys", firstKey)}>{visibleKey(firstKey)}</a>
                  )}
                  {keyCount > 1 && (
                    <Button onClick={() => (opened.value = { id, isRevoking: false })}>
                      {keyCount - 1} more
                    </Button>
                  )}
                </td>
                <td class="figure">{clock(ttl)}</td>
                <Remaining of={{ remaining, lease: id }} atMs={atMs} />
                {isWritable && (
                  <td class="action">
                    <Button kind="danger plain" onClick={() => (opened.value = { id, isRevoking: true })}>
                      Revoke
                    </Button>
                  </td>
                )}
              </tr>
            ))}
          </Table>
        </>
      )}
      {opened.value !== null && (
        <LeaseDialog {...opened.value} onRevoked={reload} onClose={() => (opened.value = null)} />
      )}
    </main>
  );
}

/** Lists a lease's keys, and with `isRevoking` confirms their deletion. */
function LeaseDialog(props: {
  readonly id: string;
  readonly isRevoking: boolean;
  readonly onRevoked: () => void;
  readonly onClose: () => void;
}) {
  const { id, isRevoking, onRevoked, onClose } = props;
  const { data, error } = usePoll<{ keys: string[]; keysBase64?: string[] }>(`/kv/leases/${id}?stale=true`);
  const keys =
    data &&
    [
      ...data.keys,
      ...(data.keysBase64 ?? []).map((key) => bytesToText(Uint8Array.fromBase64(key))),
    ].toSorted();
  const revoke = async (): Promise<void> => {
    await requestJson(`/kv/leases/${id}`, { method: "DELETE" });
    notify(`Revoked lease ${id}.`);
    onRevoked();
  };
  return (
    <FormDialog
      title={isRevoking ? `Revoke lease ${id}?` : `Keys of lease ${id}`}
      action={isRevoking ? "Revoke" : null}
      isDanger
      isDisabled={() => keys === null}
      submit={() => problemOf(revoke)}
      onClose={onClose}
    >
      <Problem
        text={
          error && (isCode(error, Code.LeaseNotFound) ? "The lease no longer exists." : describeError(error))
        }
      />
      {isRevoking && keys !== null && (
        <p>
          <b>{count(keys.length, "key")}</b> will be deleted immediately. The lease's registrations are
          withdrawn and its locks pass to their next waiters, although its client keeps working until its next
          renewal. This cannot be undone.
        </p>
      )}
      <ul class="preview key-list">
        {keys?.slice(0, LISTED_KEYS_MAX).map((key) => (
          <li key={key}>
            <a href={linkTo("keys", key)}>{visibleKey(key)}</a>
          </li>
        ))}
      </ul>
      {keys !== null && keys.length > LISTED_KEYS_MAX && (
        <p class="note">The list omits {count(keys.length - LISTED_KEYS_MAX, "more key")}.</p>
      )}
    </FormDialog>
  );
}
