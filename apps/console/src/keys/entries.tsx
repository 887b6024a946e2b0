// The table of a directory's entries with value previews, in pages if the directory is large.

import { useSignal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { lastChange } from "../changes/feed.ts";
import { Problem } from "../parts/problem.tsx";
import { Pager } from "../parts/table.tsx";
import { linkTo } from "../route.ts";
import { PREVIEW_UNITS, type Directory } from "./directories.ts";
import { readNodes, type ReadResult } from "./value.ts";
import { describeError } from "./writes.ts";
import { visible, visibleStart } from "../parts/whitespace.ts";

/** One transaction reads a page's values, and a transaction has at most 128 reads. */
const PAGE_ROWS = 100;

interface Props {
  readonly path: string;
  readonly found: Directory;
}

export function Entries({ path, found }: Props) {
  const { names, beginnings } = found;
  if (names.count === 0) return null;
  if (beginnings === null) return <Pages path={path} found={found} />;
  const rows = namesBetween(found, 0, names.count);
  return <Table path={path} found={found} rows={rows} preview={(name) => beginnings.get(name)} />;
}

function Pages({ path, found }: Props) {
  const { count } = found.names;
  const chosen = useSignal(0);
  const start = Math.min(chosen.value, count);
  const rows = namesBetween(found, start, Math.min(count, start + PAGE_ROWS));
  const read = useSignal<ReadResult | null>(null);
  const problem = useSignal<string | null>(null);
  useEffect(() => {
    const reading = new AbortController();
    const keys = rows.filter((name) => !found.names.isDirectory(name)).map((name) => `${path}/${name}`);
    problem.value = null;
    readNodes(keys, reading.signal).then(
      (result) => (read.value = result),
      (error: unknown) => reading.signal.aborted || (problem.value = describeError(error)),
    );
    return () => reading.abort();
  }, [rows.join("/")]);
  const preview = (name: string): string | undefined => {
    const key = `${path}/${name}`;
    const change = lastChange(key);
    if (change !== undefined && change.index > (read.value?.index ?? 0)) return change.after ?? undefined;
    return read.value?.nodes.find((node) => node.key === key)?.value;
  };
  return (
    <>
      <Pager start={start} size={PAGE_ROWS} total={count} onChange={(to) => (chosen.value = to)} />
      <Problem text={problem.value && `Failed to read the values: ${problem.value}`} />
      <Table path={path} found={found} rows={rows} preview={preview} />
    </>
  );
}

function Table(
  props: Props & { readonly rows: readonly string[]; readonly preview: (name: string) => string | undefined },
) {
  const { path, found, rows, preview } = props;
  return (
    <ul class="entries">
      {rows.map((name) => (
        <li key={name}>
          <a href={linkTo("keys", `${path}/${name}`)}>
            {visible(name)}
            {found.names.isDirectory(name) && "/"}
          </a>
          <code>{visibleStart(preview(name) ?? "", PREVIEW_UNITS)}</code>
        </li>
      ))}
    </ul>
  );
}

function namesBetween({ names }: Directory, start: number, end: number): readonly string[] {
  return Array.from({ length: end - start }, (_, at) => names.at(start + at) ?? "");
}
