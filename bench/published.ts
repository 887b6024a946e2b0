// Copies results into the performance page, and derives the README's results from that page.

const SUMMARY_TABLE = /^\| Scenario +\| Unit .*(?:\n\|.*)+/m;
const HEADLINE = /a\smember\sserves\s[^]*?times\sthe\srate\sof\setcd/;

/** Returns the performance page with a new summary table. */
export function withSummary(page: string, table: string): string {
  if (!SUMMARY_TABLE.test(page)) throw new Error("the performance page has no summary table");
  return page.replace(SUMMARY_TABLE, () => table);
}

/** Returns the README with the results of the performance page. */
export function withHeadline(readme: string, page: string): string {
  if (!HEADLINE.test(readme)) throw new Error("the README has no sentence with the results");
  const reads = resultsOf(page, "Linearizable GET, 64 clients");
  const writes = resultsOf(page, "PUT, 64 clients");
  return readme.replace(
    HEADLINE,
    `a member serves ${reads.rate} linearizable reads or ${writes.rate} writes per second,\n` +
      `${reads.ratio} and ${writes.ratio} times the rate of etcd`,
  );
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
