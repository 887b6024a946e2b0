// Locates the site's inputs and outputs. A page's URL follows its file's path in the repository.

import { join } from "node:path";
import { fileURLToPath } from "node:url";

export const SITE = fileURLToPath(new URL("..", import.meta.url));
export const ROOT = join(SITE, "../..");
/** The Markdown that VitePress reads. */
export const STAGED = join(SITE, "dist/markdown");
/** The finished site. */
export const OUTPUT = join(SITE, "dist/html");

/** Returns the staged page that shows a file or folder of the repository. */
export function pageOf(path: string): string {
  if (path.endsWith(".md")) return `/${path}`.replace(/\/README\.md$/, "/index.md");
  // VitePress cannot route to a page whose name ends in .html.
  return `/${path.replace(/\.html$/, "-html")}.md`;
}
