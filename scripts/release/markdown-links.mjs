// Rewrites the relative links of a Markdown file that is published outside the repository.

import { posix } from "node:path";

/** Matches a fenced block, a code span or a link. Matching code too keeps links inside it unchanged. */
const CODE_OR_LINK = /^ *```[^]*?^ *```$|`[^`\n]*`|(!?)\[((?:`[^`\n]*`|[^[\]`])*)\]\(([^)\s]+)\)/gm;

/**
 * Replaces each link to another file. `target` is relative to the repository, and `hash` is "" or starts with "#".
 *
 * @param {string} markdown
 * @param {string} path The file's path in the repository.
 * @param {(link: { text: string, target: string, hash: string, isImage: boolean }) => string} replace
 */
export function rewriteLinks(markdown, path, replace) {
  return markdown.replaceAll(CODE_OR_LINK, (whole, bang, text, url) => {
    if (url === undefined || /^([a-z]+:|#)/.test(url)) return whole;
    const [file] = url.split("#", 1);
    const target = posix.join(posix.dirname(path), file).replace(/\/$/, "");
    return replace({ text, target, hash: url.slice(file.length), isImage: bang === "!" });
  });
}
