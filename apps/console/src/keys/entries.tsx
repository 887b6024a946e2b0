// The table of a directory's entries with value previews, in pages if the directory is large.

import { useSignal } from "@preact/signals";
import { isWatched } from "../live/live.ts";
import type { KeyEvent } from "../live/messages.ts";
import { useView } from "../live/view.ts";
import { Problem } from "../parts/problem.tsx";
import { Pager } from "../parts/table.tsx";
import { linkTo } from "../route.ts";
import { messageOf } from "../session/api.ts";
import { PREVIEW_UNITS, previewOf, type Directory } from "./directories.ts";
import { readNodes, type ReadResult } from "./value.ts";
import { visible, visiblePreview } from "../parts/whitespace.ts";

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
  const keys = rows.filter((name) => !found.names.isDirectory(name)).map((name) => `${path}/${name}`);
  const { data, error } = useView<ReadResult>(JSON.stringify(keys), {
    read: (signal) => readNodes(keys, signal),
    follow: { indexOf: ({ index }) => index, apply: (read, events) => withEvents(read, keys, events) },
    isPolled: () => !isWatched(path),
  });
  const preview = (name: string): string | undefined => {
    const node = data?.nodes.find(({ key }) => key === `${path}/${name}`);
    return node && previewOf(node);
  };
  return (
    <>
      <Pager start={start} size={PAGE_ROWS} total={count} onChange={(to) => (chosen.value = to)} />
      <Problem text={error && `Failed to read the values: ${messageOf(error)}`} />
      <Table path={path} found={found} rows={rows} preview={preview} />
    </>
  );
}

/** Replaces the nodes of `keys` that have changed. A deleted key needs no value, because it loses its row. */
function withEvents(read: ReadResult, keys: readonly string[], events: readonly KeyEvent[]): ReadResult {
  const wanted = new Set<string | undefined>(keys);
  const changed = events.map(({ node }) => node).filter(({ key }) => wanted.has(key));
  if (changed.length === 0) return read;
  return {
    ...read,
    nodes: [...new Map([...read.nodes, ...changed].map((node) => [node.key, node])).values()],
  };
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
          <code>{visiblePreview(preview(name) ?? "", PREVIEW_UNITS)}</code>
        </li>
      ))}
    </ul>
  );
}

function namesBetween({ names }: Directory, start: number, end: number): readonly string[] {
  return Array.from({ length: end - start }, (_, at) => names.at(start + at) ?? "");
}
