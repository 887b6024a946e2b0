// Stages the site's pages: the README and everything that it links to, directly or indirectly. A source file or
// folder gets a generated page, so that the site needs no repository browser.

import { execFileSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, extname, join } from "node:path";
import { rewriteLinks } from "../../../scripts/release/markdown-links.mjs";
import { pageOf, ROOT, SITE, STAGED } from "./paths.ts";

/** VitePress copies this folder to the site unchanged. */
const PUBLIC = join(STAGED, "public");
const API_PAGES = "docs/api/pages";
const LANGUAGES: Record<string, string> = {
  ".conf": "ini",
  ".default": "ini",
  ".html": "html",
  ".json": "json",
  ".mjs": "js",
  ".service": "ini",
  ".sh": "sh",
  ".timer": "ini",
  ".ts": "ts",
  ".yaml": "yaml",
  ".yml": "yaml",
};

/** Writes VitePress's input. A link to a missing file stays in its page, where the link check finds it. */
export function stagePages(): void {
  const paths = new Set(["README.md", "docs/README.md"]);
  // The loop also visits the paths that it adds.
  for (const path of paths) {
    const markdown = rewriteLinks(markdownOf(path), path, ({ text, target, hash, isImage }) => {
      if (isImage) return `![${text}](${publish(target)})`;
      if (!target.startsWith("..") && existsSync(join(ROOT, target))) paths.add(target);
      return `[${text}](${pageOf(target)}${hash})`;
    });
    const file = join(STAGED, pageOf(path));
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, markdown);
  }
  cpSync(join(ROOT, API_PAGES), join(PUBLIC, API_PAGES), { recursive: true });
  cpSync(join(SITE, "node_modules/@mermaid-js/tiny/dist/mermaid.tiny.js"), join(PUBLIC, "mermaid.js"));
  execFileSync("tar", ["-czf", join(PUBLIC, "contrib.tar.gz"), "-C", ROOT, "contrib"]);
}

function markdownOf(path: string): string {
  if (statSync(join(ROOT, path)).isDirectory()) return folderPage(path);
  const text = readFileSync(join(ROOT, path), "utf8");
  if (path === "docs/api/index.md") return `${text}\n${exportIndex()}`;
  if (!path.endsWith(".md")) return sourcePage(path, text);
  return offerContrib(path, text);
}

/** Adds a download of contrib/ to its README, or before the first command that uses it. */
function offerContrib(path: string, text: string): string {
  const note = `Without a clone, download <a href="/contrib.tar.gz" download>contrib.tar.gz</a> and run \`tar -xzf contrib.tar.gz\` to get \`contrib/\`.`;
  if (path === "contrib/README.md") return text.replace("\n\n", `\n\n${note}\n\n`);
  const block = [...text.matchAll(/^( *)```[^]*?^\1```$/gm)].find(([code]) => code.includes("contrib/"));
  if (block === undefined) return text;
  return `${text.slice(0, block.index)}${block[1]}> ${note}\n\n${text.slice(block.index)}`;
}

function folderPage(path: string): string {
  const names = readdirSync(join(ROOT, path)).filter((name) => !/^(\.|dist$|node_modules$)/.test(name));
  const items = names.map((name) => {
    // A subfolder links only to its README. Otherwise one link could add the whole source tree to the site.
    const file = statSync(join(ROOT, path, name)).isDirectory() ? `${name}/README.md` : name;
    return existsSync(join(ROOT, path, file)) ? `- [${name}](${basename(path)}/${file})` : `- ${name}/`;
  });
  return generatedPage(path, items.join("\n"));
}

function sourcePage(path: string, text: string): string {
  const download = `<a href="${publish(path)}" download>Download ${basename(path)}</a>`;
  // Deployment files refer to the other files of their folder.
  const folder = path.startsWith("contrib/") ? " · [Other files in this folder](.)" : "";
  const code = `\`\`\`${LANGUAGES[extname(path)] ?? "text"}\n${text.trimEnd()}\n\`\`\``;
  return generatedPage(path, `${download}${folder}\n\n${code}`);
}

function generatedPage(path: string, body: string): string {
  return `---\nsearch: false\naside: false\nnext: false\n---\n\n# ${path}\n\n${body}\n`;
}

/** Copies a file to the site, and returns its URL. */
function publish(path: string): string {
  cpSync(join(ROOT, path), join(PUBLIC, "files", path));
  return `/files/${path}`;
}

/** Lists TypeDoc's pages by package, so that the site's search finds every export. */
function exportIndex(): string {
  const files = globSync("{classes,functions,interfaces,types,variables}/*.html", {
    cwd: join(ROOT, API_PAGES),
  });
  const libraries = readdirSync(join(ROOT, "packages")).filter((name) => name !== "shared");
  const sections = libraries.map((name) => {
    const links = files
      .filter((file) => basename(file).startsWith(`_kv_${name}.`))
      .toSorted((a, b) => exportName(a).localeCompare(exportName(b), "en"))
      // With a target, VitePress's router leaves the link to the browser.
      .map((file) => `<a href="/${API_PAGES}/${file}" target="_self">${exportName(file)}</a>`);
    return `## @kv/${name}\n\n<div class="exports">${links.join(" ")}</div>\n`;
  });
  return sections.join("\n");
}

/** Returns "Client" for TypeDoc's "classes/_kv_client._kv_client.Client.html". */
function exportName(file: string): string {
  return file.replace(/^.*\.(\w+)(-\d+)?\.html$/, "$1");
}
