import { globSync } from "node:fs";
import { join, posix } from "node:path";
import { expect, test } from "vitest";
import { rewriteLinks } from "./markdown-links.mjs";
import { packedGuides } from "./packed-guides.mjs";

const ROOT = join(import.meta.dirname, "../..");

test("rewrites links to files, but not code, anchors or URLs", () => {
  const kept = "`a[0](b)` [c](#d) [e](https://example.com)\n  ```js\n  f[0](g);\n  ```\n";
  const markdown = `${kept}[\`h[]\` and\ni](../j.md#k)`;

  expect(rewriteLinks(markdown, "docs/x/y.md", ({ target, hash }) => target + hash)).toBe(
    `${kept}docs/j.md#k`,
  );
});

test.for(globSync("{apps,packages}/*/README.md", { cwd: ROOT }))(
  "%s links only to packed files",
  (readme) => {
    const guides = packedGuides(ROOT, new Map([[readme, "README.md"]]));
    const targets = [...guides].flatMap(([path, text]) =>
      [...text.matchAll(/\]\(([\w./-]+)[#)]/g)].map(([, file]) => posix.join(posix.dirname(path), file)),
    );

    expect(targets).toContain("manual/docs/start/install.md");
    expect(targets.filter((target) => !guides.has(target))).toStrictEqual([]);
  },
);
