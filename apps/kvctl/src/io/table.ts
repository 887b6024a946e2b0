// Formats rows as aligned columns. Import this file lazily: the character width tables are slow to load.

import stringWidth from "string-width";
import { onOneLine } from "./escape.ts";

/** Columns are separated by spaces only, so that the output works with cut and sort. */
const GAP = 2;

/** Returns the headings and the rows, each line ending in a newline. A column is as wide as its widest cell. */
export function formatTable(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [headings, ...rows].map((row) => row.map(onOneLine));
  const widths = headings.map((_, column) =>
    lines.reduce((width, cells) => Math.max(width, widthOf(cells[column] ?? "")), 0),
  );
  const pad = (cell: string, column: number): string =>
    cell + " ".repeat((widths[column] ?? 0) - widthOf(cell) + GAP);
  return lines.map((cells) => `${cells.map(pad).join("").trimEnd()}\n`).join("");
}

function widthOf(cell: string): number {
  return /^[ -~]*$/.test(cell) ? cell.length : stringWidth(cell);
}
