// Configures the site's search. VitePress sends these functions to the browser as source text, so each may use
// only its own arguments.

import type { Options, SearchOptions } from "minisearch";

/** How both pages and queries are split into terms. */
export const INDEX_OPTIONS: Pick<Options, "tokenize" | "processTerm"> = {
  // A message code or flag is also a term as a whole, so that it does not match a page with only its parts.
  // The leading dash keeps the query "member" from matching every code that starts with it.
  tokenize: (text) => [
    ...(text.match(/[\p{L}\p{N}]+/gu) ?? []),
    ...(text.match(/\w+(?:-\w+)+/g) ?? []).map((whole) => `-${whole}`),
  ],
  // Drops filler words, because a result must contain every term. Removes endings, so that "expired" finds "expires".
  processTerm: (term) => {
    const word = term.toLowerCase();
    if (/^(a|an|the|i|my|is|are|do|does|how|why|what|to|of|in|on)$/.test(word)) return null;
    return word.replace(/(?<=^[a-z]{3,})(ing|e[ds]?|(?<!s)s)$/, "");
  },
};

export const SEARCH_OPTIONS: SearchOptions = {
  combineWith: "AND",
  boost: { title: 6, text: 2, titles: 1 },
  // Only the last term may be incomplete, and only a long one misspelled. Otherwise "lock" finds "clock".
  prefix: (_, index, terms) => index === terms.length - 1,
  fuzzy: (term) => (term.length > 5 ? 0.2 : false),
  // Operators' pages outrank the reference, which outranks pages for contributors and library authors.
  boostDocument: (id: string, term, section) => {
    // A code's entry ranks first for the whole code. "restore backup" means the task, not "backup-restored-twice".
    if (/^[a-z0-9]+-/.test(String(section?.title))) return term.startsWith("-") ? 4 : 0.8;
    // The sections of these pages list measurements under the names of features, whose own pages come first.
    if (/^\/docs\/operate\/(performance|metrics)\./.test(id) && String(section?.titles) !== "") return 1.1;
    if (/^\/docs\/(operate|deploy|secure)\//.test(id)) return 1.6;
    if (/^\/docs\/(start|develop)\//.test(id)) return 1.3;
    return /^\/docs\/(reference|migrate)\//.test(id) ? 1 : 0.3;
  },
};
