// Copies results into the performance page, and derives the README's results from that page.

const SUMMARY_TABLE = /^\| Scenario +\| Unit .*(?:\n\|.*)+/m;

/** For each API, the rows of the performance page that have its reads and writes. */
const HEADLINES = [
  { api: "v3", reads: "Range, 64 connections", writes: "Put, 64 connections" },
  { api: "v2", reads: "Linearizable GET, 64 clients", writes: "PUT, 64 clients" },
];

/** Returns the performance page with a new summary table. */
export function withSummary(page: string, table: string): string {
  if (!SUMMARY_TABLE.test(page)) throw new Error("the performance page has no summary table");
  return page.replace(SUMMARY_TABLE, () => table);
}

/** Returns the README with the results of the performance page. */
export function withHeadline(readme: string, page: string): string {
  return HEADLINES.reduce((text, { api, ...titles }) => {
    const line = new RegExp(`(?<=^- \\*\\*${api}:\\*\\* ).*(?= times the rate of etcd)`, "m");
    if (!line.test(text)) throw new Error(`the README has no line with the results of ${api}`);
    const [reads, writes] = [resultsOf(page, titles.reads), resultsOf(page, titles.writes)];
    return text.replace(
      line,
      `${reads.rate} linearizable reads or ${writes.rate} writes, ${reads.ratio} and ${writes.ratio}`,
    );
  }, readme);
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

function resultsOf(page: string, title: string): { readonly rate: string; readonly ratio: string } {
  const [, , kvd, etcd] = tableRows(page).find(([first]) => first === title) ?? [];
  if (kvd === undefined || etcd === undefined)
    throw new Error(`the results do not compare "${title}" with etcd`);
  return { rate: kvd, ratio: (valueOf(kvd) / valueOf(etcd)).toFixed(1) };
}
