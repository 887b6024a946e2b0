// Finds new public exports that no guide mentions. Every export is permanent, so each needs a documented use.

/** Yields `[specifier, name]`. `reports` maps specifiers to report texts, and `releases` has such a map per release. */
export function* findUnmentionedExports(reports, releases, guides) {
  // Only code counts, because a name such as `Usage` is also an ordinary word.
  const code = guides.flatMap((guide) => guide.match(/```[^]*?```|`[^`]+`/g) ?? []);
  const mentioned = new Set(code.join(" ").match(/[\w$]+/g));
  for (const [specifier, report] of reports) {
    const released = new Set(releases.flatMap((release) => exportedNames(release.get(specifier) ?? "")));
    for (const name of new Set(exportedNames(report)))
      if (!released.has(name) && !mentioned.has(name)) yield [specifier, name];
  }
}

function exportedNames(report) {
  const declaration =
    /^export (?:abstract |declare )*(?:class|const|enum|function|interface|let|namespace|type) ([\w$]+)/gm;
  const reexport = /^export (?:type )?\{ (?:[\w$]+ as )?([\w$]+) \}/gm;
  const runtime = /^\/\/ runtime export: ([\w$]+)/gm;
  return [declaration, reexport, runtime].flatMap((pattern) =>
    Array.from(report.matchAll(pattern), ([, name]) => name),
  );
}
