// Parses the repository's Markdown files into links, GitHub heading anchors, code spans and fenced blocks.

import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";

export const ROOT = join(import.meta.dirname, "../..");

/** Folders with third-party or generated files. */
const FOREIGN = /^(node_modules|dist|test-results|pages|\.[a-z]+)$/;

/** Lists the Markdown files to check. Skips changesets, changelogs and the descriptions of recorded data. */
export function documentPaths() {
  return globSync("**/*.md", { cwd: ROOT, exclude: (name) => FOREIGN.test(name) })
    .filter((path) => !/^conformance\/(?!README)|CHANGELOG/.test(path))
    .toSorted();
}

/** Parses one document. Code spans and links come only from the text outside fenced blocks. */
export function readDocument(path) {
  const source = readFileSync(join(ROOT, path), "utf8");
  const blocks = [];
  const text = source.replaceAll(/^( *)```(.*)\n([^]*?)^\1```$/gm, (whole, indent, language, body, at) => {
    const content = body.replaceAll(new RegExp(`^${indent}`, "gm"), ""); // blocks in list items are indented
    blocks.push({ language, content, line: source.slice(0, at).split("\n").length });
    return whole.replaceAll(/[^\n]/g, "");
  });
  const spans = [...text.matchAll(/(?<!`)`([^`\n]+)`(?!`)/g)].map(([, span]) => span);
  const prose = text.replaceAll(/`[^`\n]*`/g, "``");
  const links = [...prose.matchAll(/\]\(([^)\s]+)\)/g)].map(([, target]) => target);
  return { path, blocks, spans, prose, links, anchors: [...anchorsOf(text), ...explicitAnchorsOf(text)] };
}

function explicitAnchorsOf(text) {
  return [...text.matchAll(/<a id="([^"]+)">/g)].map(([, id]) => id);
}

/** Computes GitHub's heading anchors: lower case, dashes for spaces, no punctuation, duplicates numbered. */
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
