// Checks the links of the finished site. VitePress's own check misses anchors, the sidebar and TypeDoc's pages.

import { existsSync, globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { Parser } from "htmlparser2";

const ORIGIN = "http://site.invalid";

interface Page {
  readonly ids: Set<string>;
  readonly links: Set<string>;
  /** The scripts, styles and images that the page loads. */
  readonly resources: Set<string>;
  /** If VitePress cannot load a page, it writes its error page there and continues. */
  readonly isErrorPage: boolean;
}

/** Describes each missing file, missing anchor and resource from another host. */
export function findBrokenLinks(folder: string): string[] {
  // files/ holds downloads.
  const files = globSync("**/*.html", { cwd: folder, exclude: ["files/**"] });
  const pages = new Map(files.map((file) => [join("/", file), readPage(join(folder, file))]));
  const problems: string[] = [];
  for (const [path, { links, resources, isErrorPage }] of pages) {
    if (isErrorPage && path !== "/404.html") problems.push(`${path}: failed to render`);
    for (const link of links.union(resources)) {
      const { origin, pathname, hash } = new URL(link, ORIGIN + path);
      const target = join(decodeURIComponent(pathname), pathname.endsWith("/") ? "index.html" : "");
      if (origin !== ORIGIN) {
        if (resources.has(link) && !link.startsWith("data:"))
          problems.push(`${path}: external resource ${link}`);
      } else if (!pages.has(target) && !existsSync(join(folder, target))) {
        problems.push(`${path}: missing file ${link}`);
      } else if (hash !== "" && pages.get(target)?.ids.has(decodeURIComponent(hash.slice(1))) === false) {
        problems.push(`${path}: missing anchor ${link}`);
      }
    }
  }
  return problems;
}

function readPage(file: string): Page {
  const html = readFileSync(file, "utf8");
  const isErrorPage = html.includes('<div class="NotFound"');
  const page: Page = { ids: new Set(), links: new Set(), resources: new Set(), isErrorPage };
  new Parser({
    onopentag(tag, { id, href, src }) {
      if (id !== undefined) page.ids.add(id);
      const url = href ?? src;
      if (url !== undefined) (tag === "a" ? page.links : page.resources).add(url);
    },
  }).end(html);
  return page;
}
