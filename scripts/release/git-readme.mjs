// Replaces the README in npm's temporary clone with the release tree's. npm always packs the root README, but of the
// pages that it links to, a git install has only the copies in release/.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { rewriteLinks } from "./markdown-links.mjs";

const ROOT = join(import.meta.dirname, "../..");
const SOURCE = "release/README.md";

const relink = ({ text, target, hash }) => `[${text}](${target}${hash})`;
writeFileSync(
  join(ROOT, "README.md"),
  rewriteLinks(readFileSync(join(ROOT, SOURCE), "utf8"), SOURCE, relink),
);
