// Reads the documents of the repository: their links, their headings as GitHub's anchors, the words they set as
// code, and their examples.

import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";

export const ROOT = join(import.meta.dirname, "..");

/** Folders that hold documents of others, or none. */
const FOREIGN = /^(node_modules|dist|test-results|pages|\.[a-z]+)$/;

/** All documents that people write here; recordings, changes to be released and changelogs are not among them. */
export function documentPaths() {
  return globSync("**/*.md", { cwd: ROOT, exclude: (name) => FOREIGN.test(name) })
    .filter((path) => !/^conformance\/(?!README)|CHANGELOG/.test(path))
    .toSorted();
}

/** One document, taken apart. Blocks are the fenced ones; spans and links are those of the text around them. */
export function readDocument(path) {
  const source = readFileSync(join(ROOT, path), "utf8");
  const blocks = [];
  const text = source.replaceAll(/^( *)```(.*)\n([^]*?)^\1```$/gm, (whole, _, language, content, at) => {
    blocks.push({ language, content, line: source.slice(0, at).split("\n").length });
    return whole.replaceAll(/[^\n]/g, "");
  });
  const spans = [...text.matchAll(/(?<!`)`([^`\n]+)`(?!`)/g)].map(([, span]) => span);
  const prose = text.replaceAll(/`[^`\n]*`/g, "``");
  const links = [...prose.matchAll(/\]\(([^)\s]+)\)/g)].map(([, target]) => target);
  return { path, blocks, spans, links, anchors: anchorsOf(text) };
}

/** What GitHub makes of the headings: lower case, blanks as dashes, no punctuation, repeated ones numbered. */
function anchorsOf(text) {
  const seen = new Map();
  return [...text.matchAll(/^#{1,6} +(.+?) *$/gm)].map(([, heading]) => {
    const plain = heading.replaceAll(/\[([^\]]*)\]\([^)]*\)/g, "$1").toLowerCase();
    const anchor = plain.replaceAll(/[^\p{L}\p{N}\s_-]/gu, "").replaceAll(" ", "-");
    const count = seen.get(anchor) ?? 0;
    seen.set(anchor, count + 1);
    return count === 0 ? anchor : `${anchor}-${count}`;
  });
}
