// Removes `@internal` members from API Extractor's output, so that no release promises them.

const DECLARATION = /^(export )?(?:abstract )?(?:interface|class|type|function|const) ([\w$]+)/m;
// The tag, the member's first line, and then its continuation lines and its setter.
const INTERNAL_MEMBER = /^ {4}\/\/ @internal.*\n {4}.*\n(?: {4}(?:[ }]|set ).*\n)*/gm;

/** Returns `code` without the `@internal` members, and without the types that only these members use. */
export function omitInternals(code) {
  const blocks = code.split("\n\n").map((block) => block.replaceAll(INTERNAL_MEMBER, ""));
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
