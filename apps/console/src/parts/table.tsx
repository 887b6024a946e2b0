// Data tables and their paging controls.

import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { Button } from "./button.tsx";
import { number } from "./format.ts";

/** A table that scrolls sideways on a narrow screen. The `numbers` columns follow the others, aligned right. */
export function Table(props: {
  readonly label: string;
  readonly columns: readonly string[];
  readonly numbers: readonly string[];
  readonly hasActions?: boolean;
  readonly children: ComponentChildren;
}) {
  const { label, columns, numbers, hasActions, children } = props;
  return (
    <div class="table" role="region" aria-label={label} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {[...columns, ...numbers].map((name, at) => (
              <th key={name} scope="col" class={at < columns.length ? undefined : "figure"}>
                {name}
              </th>
            ))}
            {hasActions === true && (
              <th scope="col" class="action">
                <span class="unseen">Actions</span>
              </th>
            )}
          </tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </div>
  );
}

/** Moves through `total` rows in pages of `size`. `start` is the first row shown, counting from 0. */
export function Pager(props: {
  readonly start: number;
  readonly size: number;
  readonly total: number;
  readonly onChange: (start: number) => void;
}) {
  const { start, size, total, onChange } = props;
  const last = Math.max(0, Math.ceil(total / size) - 1) * size;
  useEffect(() => {
    if (start > last) onChange(last); // rows were removed
  }, [start, last]);
  if (total <= size) return null;
  const button = (label: string, to: number) => (
    <Button isDisabled={to === start || to < 0 || to > last} onClick={() => onChange(to)}>
      {label}
    </Button>
  );
  return (
    <nav class="buttons" aria-label="Pages of entries">
      {button("First", 0)}
      {button("Previous", start - size)}
      {button("Next", start + size)}
      {button("Last", last)}
      <span role="status">
        {number(start + 1)} to {number(Math.min(total, start + size))} of {number(total)}
      </span>
    </nav>
  );
}
