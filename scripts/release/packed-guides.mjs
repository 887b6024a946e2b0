// Makes a package's Markdown files readable without the repository, which has no public URL to link to.
//
// The pages that they link to are added under manual/. A link to any other file that the package lacks becomes text
// that names the file. Otherwise every package would need the whole manual.

import { readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { rewriteLinks } from "./markdown-links.mjs";

export const MANUAL_FOLDER = "manual/";

/**
 * Returns the text of a package's Markdown files, including the added pages, by their path in the package.
 *
 * @param {string} root The repository.
 * @param {Map<string, string>} packed The path in the package of each packed file, by its path in the repository.
 */
export function packedGuides(root, packed) {
  const paths = new Map(packed);
  const guides = new Map();
  // The loop also visits the pages that it adds.
  for (const [source, path] of paths) {
    if (!source.endsWith(".md")) continue;
    const relink = ({ text, target, hash, isImage }) => {
      if (packed.has(source) && target.endsWith(".md") && !paths.has(target))
        paths.set(target, MANUAL_FOLDER + target);
      if (!paths.has(target)) return `${text} (\`${target}\` in kv's repository)`;
      return `${isImage ? "!" : ""}[${text}](${posix.relative(posix.dirname(path), paths.get(target))}${hash})`;
    };
    guides.set(path, rewriteLinks(readFileSync(join(root, source), "utf8"), source, relink));
  }
  return guides;
}
