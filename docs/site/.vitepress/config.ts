import { slug } from "github-slugger";
import { defineConfig, type MarkdownRenderer } from "vitepress";
import { renderConsole } from "../src/console-blocks.ts";
import { readSidebar } from "../src/navigation.ts";
import { OUTPUT, STAGED } from "../src/paths.ts";
import { INDEX_OPTIONS, SEARCH_OPTIONS } from "../src/search.ts";

/** Shorter code, such as a flag, stays on one line. Longer paths and names can wrap, so that tables fit. */
const SHORT_CODE_LENGTH = 24;
/** Longer table cells get a minimum width. */
const SHORT_CELL_LENGTH = 80;

export default defineConfig({
  title: "kv",
  description: "A replicated key-value store for configuration, service discovery and locks",
  srcDir: STAGED,
  outDir: OUTPUT,
  head: [["link", { rel: "icon", href: "data:," }]],
  // link-check.ts checks them instead.
  ignoreDeadLinks: true,
  // The search index is one large chunk, which loads on the first search.
  vite: { build: { chunkSizeWarningLimit: 2_000 } },
  markdown: {
    // The pages are written for GitHub, so use its anchors and treat braces as text.
    anchor: { slugify: slug },
    attrs: { disable: true },
    config: extendMarkdown,
  },
  themeConfig: {
    nav: [
      { text: "Manual", link: "/docs/" },
      { text: "API reference", link: "/docs/api/" },
    ],
    sidebar: readSidebar(),
    outline: [2, 3],
    search: {
      provider: "local",
      options: { detailedView: true, miniSearch: { options: INDEX_OPTIONS, searchOptions: SEARCH_OPTIONS } },
    },
  },
});

function extendMarkdown(md: MarkdownRenderer): void {
  const { rules } = md.renderer;
  const { escapeHtml } = md.utils;
  const renderFence = rules.fence!;
  rules.code_inline = (tokens, index) => {
    const { content } = tokens[index]!;
    if (content.length <= SHORT_CODE_LENGTH) return `<code v-pre class="short">${escapeHtml(content)}</code>`;
    return `<code v-pre>${escapeHtml(content).replaceAll(/(?<=\w[/_])/g, "<wbr>")}</code>`;
  };
  rules.td_open = (tokens, index, options) => {
    if (tokens[index + 1]!.content.length > SHORT_CELL_LENGTH) tokens[index]!.attrSet("class", "long");
    return md.renderer.renderToken(tokens, index, options);
  };
  rules.fence = (tokens, index, ...rest) => {
    const token = tokens[index]!;
    const renderAs = (info: string, content: string) => {
      Object.assign(token, { info, content });
      return renderFence(tokens, index, ...rest);
    };
    if (token.info === "mermaid") return `<MermaidDiagram source="${escapeHtml(token.content)}" />`;
    if (token.info === "console") return renderConsole(md, token.content, (script) => renderAs("sh", script));
    // The highlighter has no grammar for HAProxy.
    return renderAs(token.info === "haproxy" ? "text" : token.info, token.content);
  };
}
