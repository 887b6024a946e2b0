// Copies results into the performance page, and reads its tables.

const SUMMARY_TABLE = /^\| Scenario +\| Unit .*(?:\n\|.*)+/m;

/** Returns the performance page with a new summary table. */
export function withSummary(page: string, table: string): string {
  if (!SUMMARY_TABLE.test(page)) throw new Error("the performance page has no summary table");
  return page.replace(SUMMARY_TABLE, () => table);
}

/** Returns the cells of every table row in a Markdown page. */
export function tableRows(page: string): readonly (readonly string[])[] {
  return (page.match(/^\|.*\|$/gm) ?? []).map((line) =>
    line
      .slice(1, -1)
      .split("|")
      .map((cell) => cell.trim()),
  );
}

/** Returns the number at the start of a cell. */
export function valueOf(cell: string): number {
  return Number.parseFloat(cell.replaceAll(",", ""));
}
