// The key tree. It is virtualized: only visible rows are in the DOM.

import { computed, signal, useComputed, useSignal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import { touchedAt } from "../changes/session-changes.ts";
import { Icon } from "../parts/icon.tsx";
import { number } from "../parts/format.ts";
import { goTo } from "../route.ts";
import { directory } from "./directories.ts";
import { drafts, hasChanged } from "./drafts.ts";
import { Layout, type Run } from "./layout.ts";
import { nameOf, parentOf } from "./path.ts";
import { shown } from "./shown.ts";
import { visible } from "../parts/whitespace.ts";

const ROW_PX = 28;
/** Browsers limit element height to about 17 million pixels. Above this height, scrolling is scaled. */
const HEIGHT_MAX_PX = 10_000_000;

export const openKeys = signal<ReadonlySet<string>>(new Set());
/** The key that has the keyboard cursor. */
const active = signal("");

const layout = computed(() => new Layout(openKeys.value, (key) => directory(key)?.names));

/** Expands or collapses a directory. */
function toggle(key: string, isOpen: boolean = !openKeys.value.has(key)): void {
  if (isOpen === openKeys.value.has(key)) return;
  const next = new Set(openKeys.value);
  if (isOpen) next.add(key);
  else next.delete(key);
  openKeys.value = next;
}

/** Expands all ancestors of a key. */
export function reveal(key: string): void {
  active.value = key;
  for (let above = parentOf(key); above !== ""; above = parentOf(above)) toggle(above, true);
}

/** Returns a key's row, or -1 if it is not visible. */
function rowOf(key: string): number {
  const names = directory(parentOf(key))?.names;
  if (key === "" || names === undefined || !names.has(nameOf(key))) return -1;
  return layout.value.rowOf(parentOf(key), names.positionOf(nameOf(key)));
}

function keyAt(row: number): string | null {
  const run = layout.value.runAt(row);
  const name = run === undefined ? undefined : directory(run.directory)?.names.at(run.from + row - run.start);
  return run === undefined || name === undefined ? null : `${run.directory}/${name}`;
}

export function Tree() {
  const element = useRef<HTMLDivElement>(null);
  const viewPx = useSignal(600);
  const scrollPx = useSignal(0);
  const rows = layout.value.count;
  const fullPx = rows * ROW_PX;
  const heightPx = Math.min(fullPx, HEIGHT_MAX_PX);
  /** Content pixels per scrolled pixel. */
  const scale = heightPx <= viewPx.value ? 1 : (fullPx - viewPx.value) / (heightPx - viewPx.value);
  const contentPx = scrollPx.value * scale;
  const first = Math.max(0, Math.floor(contentPx / ROW_PX) - 5);
  const last = Math.min(rows, Math.ceil((contentPx + viewPx.value) / ROW_PX) + 5);

  const scrollTo = (row: number): void => {
    const tree = element.current;
    if (tree === null || row < 0) return;
    const top = row * ROW_PX;
    const from = tree.scrollTop * scale;
    if (top < from) tree.scrollTop = top / scale;
    else if (top + ROW_PX > from + viewPx.value) tree.scrollTop = (top + ROW_PX - viewPx.value) / scale;
  };
  const move = (row: number): void => {
    const key = keyAt(Math.max(0, Math.min(rows - 1, row)));
    if (key === null) return;
    active.value = key;
    scrollTo(row);
  };

  useEffect(() => {
    const tree = element.current;
    if (tree === null) return undefined;
    const observer = new ResizeObserver(() => (viewPx.value = tree.clientHeight));
    observer.observe(tree);
    return () => observer.disconnect();
  }, []);
  const shownRow = useComputed(() => rowOf(shown.value.key));
  const revealed = useRef("");
  useEffect(() => {
    // Scroll to each selected key once, when its row appears. The user may then scroll away.
    const { kind, key } = shown.value;
    // The row may appear before the key is known to be a directory.
    const state = kind === "directory" ? `${key}/` : key;
    if (shownRow.value < 0 || revealed.current === state) return;
    revealed.current = state;
    if (kind === "directory") toggle(key, true);
    scrollTo(shownRow.value);
  });

  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const row = rowOf(active.value);
    const names = directory(parentOf(active.value))?.names;
    const isDirectory = names?.isDirectory(nameOf(active.value)) === true;
    const page = Math.max(1, Math.floor(viewPx.value / ROW_PX) - 1);
    if (event.key === "ArrowDown") move(row + 1);
    else if (event.key === "ArrowUp") move(row - 1);
    else if (event.key === "PageDown") move(row + page);
    else if (event.key === "PageUp") move(row - page);
    else if (event.key === "Home") move(0);
    else if (event.key === "End") move(rows - 1);
    else if (event.key === "Enter" || event.key === " ") goTo("keys", active.value);
    else if (event.key === "ArrowRight" && isDirectory) {
      if (openKeys.value.has(active.value)) move(row + 1);
      else toggle(active.value, true);
    } else if (event.key === "ArrowLeft") {
      if (isDirectory && openKeys.value.has(active.value)) toggle(active.value, false);
      else move(rowOf(parentOf(active.value)));
    } else return;
    event.preventDefault();
  };

  const inView: { row: number; run: Run; key: string }[] = [];
  for (let row = first; row < last; row++) {
    const run = layout.value.runAt(row);
    const key = keyAt(row);
    if (run !== undefined && key !== null) inView.push({ row, run, key });
  }
  const isActiveSeen = inView.some(({ key }) => key === active.value);
  return (
    <div
      ref={element}
      class="tree"
      role="tree"
      tabIndex={0}
      aria-label="Keys"
      aria-activedescendant={isActiveSeen ? `row-${rowOf(active.value)}` : undefined}
      onKeyDown={onKeyDown}
      onScroll={(event) => (scrollPx.value = event.currentTarget.scrollTop)}
    >
      <div class="rows" role="presentation" style={{ height: `${heightPx}px` }}>
        {inView.map(({ row, run, key }) => (
          <Row key={key} row={row} run={run} path={key} topPx={row * ROW_PX - contentPx + scrollPx.value} />
        ))}
      </div>
    </div>
  );
}

function Row(props: {
  readonly row: number;
  readonly run: Run;
  readonly path: string;
  readonly topPx: number;
}) {
  const { row, run, path, topPx } = props;
  const siblings = directory(run.directory)?.names;
  const name = nameOf(path);
  const isDirectory = siblings?.isDirectory(name) === true;
  const isOpen = isDirectory && openKeys.value.has(path);
  const inside = isOpen ? directory(path) : undefined;
  const draft = drafts.value.get(path);
  const touched = touchedAt(path);
  const className = ["row", path === active.value && "active", inside?.isLoading === true && "loading"];
  return (
    <div
      id={`row-${row}`}
      class={className.filter(Boolean).join(" ")}
      role="treeitem"
      aria-level={run.depth + 1}
      aria-setsize={siblings?.count ?? 1}
      aria-posinset={run.from + row - run.start + 1}
      aria-selected={path === shown.value.key}
      aria-expanded={isDirectory ? isOpen : undefined}
      title={name}
      style={{ top: `${topPx}px`, paddingLeft: `${8 + run.depth * 16}px` }}
      onClick={() => {
        active.value = path;
        if (isDirectory && path === shown.value.key) toggle(path);
        else if (isDirectory) toggle(path, true);
        goTo("keys", path);
      }}
    >
      <span
        class={`chevron ${isOpen ? "open" : ""}`}
        onClick={(event) => {
          if (!isDirectory) return;
          event.stopPropagation();
          toggle(path);
        }}
      >
        {isDirectory && <Icon name="chevron" />}
      </span>
      <Icon name={isDirectory ? "folder" : "file"} />
      <span class="name">{visible(name)}</span>
      {draft !== undefined && hasChanged(draft) && <span class="unsaved">edited</span>}
      {inside?.problem != null && (
        <span class="unsaved" title={inside.problem}>
          read failed
        </span>
      )}
      {inside !== undefined && <span class="count">{number(inside.names.count)}</span>}
      {touched !== null && <span key={touched} class="touched" />}
    </div>
  );
}
