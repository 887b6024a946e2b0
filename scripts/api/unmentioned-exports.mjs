// Finds public exports that the manual does not show, either by name or in the signature of an export that it shows.

const DECLARATION =
  /^(?:export )?(?:abstract |declare )*(?:class|const|enum|function|interface|let|namespace|type) ([\w$]+)/m;
const REEXPORT = /^export (?:type )?\{ ([\w$]+)(?: as ([\w$]+))? \}/gm;
const IMPORT = /^import (?:type )?\{ ([\w$]+)(?: as ([\w$]+))? \} from '(.+)'/gm;

/** Yields `[specifier, name]`. `reports` maps specifiers to report texts, and `guides` are Markdown texts. */
export function* findUnmentionedExports(reports, guides) {
  // Only code counts, because a name such as `Usage` is also an ordinary word.
  const code = guides.flatMap((guide) => guide.match(/```[^]*?```|`[^`]+`/g) ?? []);
  const mentioned = new Set(wordsOf(code.join(" ")));
  const exports = [...reports].flatMap(([specifier, report]) =>
    Array.from(new Set(exportedNames(report)), (name) => [specifier, name]),
  );
  const uses = Map.groupBy(
    [...reports].flatMap(([specifier, report]) => [...usesIn(specifier, report)]),
    ([user]) => user,
  );
  const shown = new Set(exports.filter(([, name]) => mentioned.has(name)).map((one) => idOf(...one)));
  // Iterating over a Set also visits the names that are added meanwhile.
  for (const id of shown) for (const [, used] of uses.get(id) ?? []) shown.add(used);
  yield* exports.filter((one) => !shown.has(idOf(...one)));
}

function exportedNames(report) {
  const declared = report.match(/^export .*/gm)?.flatMap((line) => DECLARATION.exec(line)?.[1] ?? []) ?? [];
  return [
    ...declared,
    ...Array.from(report.matchAll(REEXPORT), ([, local, name = local]) => name),
    ...Array.from(report.matchAll(/^\/\/ runtime export: ([\w$]+)/gm), ([, name]) => name),
  ];
}

/** Yields `[user, used]` for each name that a declaration, a renamed export or an import refers to. */
function* usesIn(specifier, report) {
  const id = (name) => idOf(specifier, name);
  for (const block of report.replaceAll(/^\/\/.*/gm, "").split("\n\n")) {
    const name = DECLARATION.exec(block)?.[1];
    // A word before a colon or a parenthesis names a member or a parameter.
    const types = block.replaceAll(/[\w$]+\??[:(]/g, "");
    if (name !== undefined) for (const word of wordsOf(types)) yield [id(name), id(word)];
  }
  for (const [, local, name = local] of report.matchAll(REEXPORT)) {
    yield [id(name), id(local)];
    yield [id(local), id(name)];
  }
  for (const [, name, local = name, from] of report.matchAll(IMPORT)) yield [id(local), idOf(from, name)];
}

function idOf(specifier, name) {
  return `${specifier} ${name}`;
}

function wordsOf(text) {
  return text.match(/[\w$]+/g) ?? [];
}
