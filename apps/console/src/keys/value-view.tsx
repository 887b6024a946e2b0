// The read-only view of a value.

import { formatSize } from "@kv/shared/size";
import { signal, useSignal } from "@preact/signals";
import { useMemo } from "preact/hooks";
import { Button } from "../parts/button.tsx";
import { copy } from "../parts/clipboard.ts";
import { download, pickFile } from "../parts/files.ts";
import { now } from "../parts/now.ts";
import { notifyProblem } from "../parts/notice.ts";
import { useShortcut } from "../parts/shortcuts.ts";
import { clock } from "../parts/format.ts";
import { mayWrite } from "../session/me.ts";
import { Code, LineNumbers } from "./code.tsx";
import { DeleteValueDialog } from "./delete-dialog.tsx";
import { DirectoryTtl } from "./directory-ttl.tsx";
import { beginDraft } from "./drafts.ts";
import { CommandHint, HistoryLink, Path } from "./heading.tsx";
import { oneLineOf, spreadJson } from "./json.ts";
import { nameOf } from "./path.ts";
import { refresh } from "./shown.ts";
import { expiryOf, ttlOf, type StoredValue } from "./value.ts";
import { problemOf, replaceValue, whileSame } from "./writes.ts";
import { splitOuter, visible } from "../parts/whitespace.ts";

/** Longer values are truncated until the user clicks "Show all". */
const SHOWN_UNITS = 200_000;
/** The largest file that fits the server's request limit with every byte percent-encoded. */
const FILE_LIMIT_BYTES = 3_400_000;

const shownInFull = signal<string | null>(null);

export function ValueView({ value }: { readonly value: StoredValue }) {
  const isWritable = mayWrite(value.key);
  const isEditable = isWritable && value.bytes === null;
  const deleting = useSignal<StoredValue | null>(null);
  useShortcut("e", () => {
    if (isEditable) beginDraft(value);
  });
  return (
    <>
      <header class="title">
        <Path path={value.key} />
        <HistoryLink path={value.key} />
        {isWritable && (
          <Button icon="trash" kind="danger plain" onClick={() => (deleting.value = value)}>
            Delete
          </Button>
        )}
      </header>
      <Facts value={value} />
      {value.bytes === null ? <Text value={value} /> : <Bytes bytes={value.bytes} />}
      <p class="buttons">
        {isEditable && (
          <Button icon="edit" kind="main" onClick={() => beginDraft(value)}>
            Edit
          </Button>
        )}
        {isWritable && value.bytes !== null && (
          <Button icon="up" onClick={() => replaceByFile(value)}>
            Replace with file
          </Button>
        )}
        {value.bytes === null ? (
          <Button icon="copy" onClick={() => void copy(value.text)}>
            Copy value
          </Button>
        ) : (
          <Button icon="down" onClick={() => download(nameOf(value.key), [value.bytes ?? ""])}>
            Download
          </Button>
        )}
        <CommandHint command="get" path={value.key} />
      </p>
      {deleting.value !== null && (
        <DeleteValueDialog value={deleting.value} onClose={() => (deleting.value = null)} />
      )}
    </>
  );
}

/** Shows a value's type, size, TTL, lease and indexes. */
export function Facts({ value }: { readonly value: StoredValue }) {
  return (
    <ul class="facts">
      <li>{value.bytes !== null ? "binary" : value.isJson ? "JSON" : "text"}</li>
      <li>{formatSize(value.sizeBytes)}</li>
      {value.expiresAtMs !== null && <Expiry value={value} />}
      <DirectoryTtl path={value.key} />
      {value.lease !== null && <li>Lease {value.lease}</li>}
      <li>Modified index {value.modifiedIndex}</li>
      <li>Created index {value.createdIndex}</li>
    </ul>
  );
}

function Expiry({ value }: { readonly value: StoredValue }) {
  void now.value;
  const left = ttlOf(value) ?? 0;
  const isOver = (value.expiresAtMs ?? 0) <= now.value;
  return <li class="expiry">{isOver ? "Expiring" : `TTL ${clock(left)}`}</li>;
}

function Text({ value }: { readonly value: StoredValue }) {
  const isLong = value.text.length > SHOWN_UNITS && shownInFull.value !== value.key;
  const text = useMemo(() => {
    const [leading, content, trailing] = splitOuter(value.text);
    const isSpread = value.isJson && oneLineOf(value.text) !== null;
    const whole = isSpread ? leading + spreadJson(content) + trailing : value.text;
    return isLong ? `${whole.slice(0, SHOWN_UNITS)}…` : whole;
  }, [value.text, isLong]);
  if (value.text === "") return <p class="value empty">The value is empty.</p>;
  return (
    <>
      <div class={`value ${value.isJson ? "json" : "plain"}`} tabIndex={0} role="region" aria-label="Value">
        {value.isJson && <LineNumbers text={text} />}
        <pre>{visible(text, (content) => (value.isJson ? <Code text={content} /> : content))}</pre>
      </div>
      {isLong && (
        <p class="more">
          Truncated. The full value is {formatSize(value.sizeBytes)}.{" "}
          <Button onClick={() => (shownInFull.value = value.key)}>Show all</Button>
        </p>
      )}
    </>
  );
}

const BYTES_SHOWN = 256;

function Bytes({ bytes }: { readonly bytes: Uint8Array }) {
  const lines: string[] = [];
  for (let at = 0; at < Math.min(bytes.length, BYTES_SHOWN); at += 16) {
    const row = Array.from(bytes.subarray(at, at + 16));
    const codes = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const letters = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${at.toString(16).padStart(4, "0")}  ${codes.padEnd(47)}  ${letters}`);
  }
  if (bytes.length > BYTES_SHOWN) lines.push("…");
  return (
    <>
      <p class="note">This value is binary. You can download or replace it, but not edit it here.</p>
      <div class="value json" tabIndex={0} role="region" aria-label="First bytes">
        <pre>{lines.join("\n")}</pre>
      </div>
    </>
  );
}

async function replaceByFile(value: StoredValue): Promise<void> {
  const file = await pickFile();
  if (file === null) return;
  if (file.size > FILE_LIMIT_BYTES) {
    notifyProblem(
      `The file is too large: ${formatSize(file.size)} (limit: ${formatSize(FILE_LIMIT_BYTES)}).`,
    );
    return;
  }
  const bytes = new Uint8Array(await file.arrayBuffer());
  notifyProblem(
    await problemOf(() => whileSame(value, (present) => replaceValue(present, bytes, expiryOf(present)))),
  );
  await refresh();
}
