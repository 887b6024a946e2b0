// Namespaces are read-only directories that exist from a store's creation.

import { canonicalPath } from "./path.ts";
import type { Tree } from "./tree.ts";

/**
 * Returns the clean paths of the namespaces and their ancestors, parents first and without the root.
 * Ancestors are included because deleting one would delete the namespace.
 */
export function namespacePaths(namespaces: readonly string[] = []): ReadonlySet<string> {
  const paths = new Set<string>();
  for (const namespace of namespaces) {
    let path = "";
    for (const name of canonicalPath(namespace).split("/")) if (name !== "") paths.add((path += `/${name}`));
  }
  return paths;
}

/** Creates the directories returned by `namespacePaths` in an empty tree. */
export function addNamespaces(tree: Tree, paths: ReadonlySet<string>): void {
  for (const path of paths)
    tree.add(tree.locate(path, 0), path, { dir: true, value: "", expiration: null }, 0);
}
