// Derives the sidebar from the headings and lists of docs/README.md.

import { readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { pageOf, ROOT } from "./paths.ts";

interface Item {
  text: string;
  link?: string;
  collapsed?: boolean;
  items?: Item[];
}

export function readSidebar(): Item[] {
  const [, ...sections] = readFileSync(join(ROOT, "docs/README.md"), "utf8").split(/^## /m);
  return sections.map((section, index) => ({
    text: section.slice(0, section.indexOf("\n")),
    collapsed: index > 0,
    items: itemsOf(section),
  }));
}

/** Parses a list of links, which may have one level of nesting. */
function itemsOf(section: string): Item[] {
  const items: Item[] = [];
  for (const [, indent, text = "", path = ""] of section.matchAll(/^( *)- \[(.+?)\]\((.+?)\)/gm)) {
    const parent = indent === "" ? undefined : items.at(-1);
    const siblings = parent === undefined ? items : (parent.items ??= []);
    const link = pageOf(posix.join("docs", path)).replace(/\/index\.md$/, "/");
    siblings.push({ text: text.replaceAll("`", ""), link });
  }
  return items;
}
