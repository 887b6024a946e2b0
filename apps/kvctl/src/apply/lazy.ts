// The lazily loaded entry point for `apply` and `export --format`.

export { applyFile } from "./apply.ts";
export { formatFile } from "./formats.ts";
