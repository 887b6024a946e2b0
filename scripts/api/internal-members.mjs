// Removes unreleased `@internal` members from API Extractor's output, so that no release promises them.
// An `@internal` member that a release already lists stays in the report, where the compatibility check needs it.

const DECLARATION = /^(export )?(?:abstract )?(?:interface|class|type|function|const) ([\w$]+)/m;
const MEMBER_NAME = /^ {4}(?:(?:abstract|protected|static|readonly|get|set) )*([\w$]+|\[.*?\])/gm;
// The tag, the member's first line, and then its continuation lines and its setter.
const INTERNAL_MEMBER = /^ {4}\/\/ @internal.*\n( {4}.*\n)(?: {4}(?:[ }]|set ).*\n)*/gm;

/**
 * Returns `code` without the `@internal` members that none of `releasedReports` lists, and without the types that
 * only these members use.
 */
export function omitUnreleasedInternals(code, releasedReports) {
  const released = new Set(releasedReports.flatMap(blocksOf).flatMap((block) => membersOf(block, block)));
  const blocks = blocksOf(code).map((block) =>
    block.replaceAll(INTERNAL_MEMBER, (member, firstLine) =>
      released.has(membersOf(block, firstLine)[0]) ? member : "",
    ),
  );
  const privateNames = blocks.map((block) => {
    const [, isExported, name] = DECLARATION.exec(block) ?? [];
    return isExported ? undefined : name;
  });
  // Iterating over a Set also visits the blocks that are added meanwhile.
  const reachable = new Set(blocks.filter((_, i) => privateNames[i] === undefined));
  for (const block of reachable) {
    const words = new Set(block.replaceAll(/^ *\/\/.*/gm, "").match(/[\w$]+/g));
    for (const [i, name] of privateNames.entries()) if (words.has(name)) reachable.add(blocks[i]);
  }
  return blocks.filter((block) => reachable.has(block)).join("\n\n");
}

function blocksOf(report) {
  return report.split("\n\n");
}

// Returns `Declaration.member` for each member in `text`. API Extractor appends `_2` to a name that is taken.
function membersOf(block, text) {
  const owner = DECLARATION.exec(block)?.[2].replace(/_\d+$/, "");
  return Array.from(text.matchAll(MEMBER_NAME), ([, member]) => `${owner}.${member}`);
}
