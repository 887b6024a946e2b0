// Builds a tree from the keys of etcd's v3 API, and from the extra nodes of frozen-keys.ts if there are any.

import type { StoreImage } from "../image.ts";
import { canonicalPath } from "../path.ts";
import { parseTimestamp } from "../timestamp.ts";
import type { ExtraNode } from "./frozen-keys.ts";
import { targetOf } from "./group-writer.ts";
import { keyOfStorePath, KEYS_ROOT, pathOfKey } from "./key-mapping.ts";
import type { KeyValue } from "./requests.ts";
import { keepRevisions } from "./revisions.ts";

/**
 * Adds the nodes to an image that has only its namespaces and leases, and empties `keys`. As in etcd, a key whose lease
 * is missing has none. Returns false if the nodes contradict each other.
 */
export function fillImage(
  image: StoreImage,
  keys: Map<string, KeyValue>,
  extras: Iterable<ExtraNode>,
): boolean {
  const namespaces = new Set(Array.from(image.tree.root.children?.keys() ?? [], (name) => `/${name}`));
  for (const extra of extras) {
    const { path, isDirectory } = extra;
    if (isDirectory && namespaces.has(path)) continue;
    if (path === "/" || path !== canonicalPath(path)) return false;
    const key = isDirectory ? null : keyOfStorePath(path);
    const value = key === null ? extra.value : keys.get(key)?.value;
    if (value === undefined || !add(image, { ...extra, value })) return false;
    if (key !== null) keys.delete(key);
  }
  // The directories come first, so that no file has to move to `~value`.
  for (const { key, createRevision } of keys.values()) {
    const path = KEYS_ROOT + pathOfKey(key);
    image.addDirectory(path.slice(0, path.lastIndexOf("/")), null, createRevision);
  }
  for (const { key, value, lease, createRevision, modRevision, version } of keys.values()) {
    const isAdded = add(image, {
      path: targetOf(image.tree, key).path,
      isDirectory: false,
      value,
      createdIndex: modRevision,
      modifiedIndex: modRevision,
      expiration: "",
      lease,
      createRevision,
      modRevision,
      version,
    });
    if (!isAdded) return false;
    keys.delete(key);
  }
  return true;
}

function add({ tree, index }: StoreImage, node: ExtraNode): boolean {
  const { path, isDirectory, value, lease, createdIndex, modifiedIndex } = node;
  const expiration = parseTimestamp(node.expiration);
  if (expiration === null && node.expiration !== "") return false;
  const isOrdered = (first: number, last: number): boolean => first >= 0 && first <= last && last <= index;
  if (!isOrdered(createdIndex, modifiedIndex) || !isOrdered(node.createRevision, node.modRevision))
    return false;
  const place = tree.place(path);
  if (place === null || place.node !== null || node.version < 1) return false;
  const added = tree.add(place, path, { dir: isDirectory, value, expiration }, modifiedIndex);
  added.createdIndex = createdIndex;
  if (isDirectory) return true;
  keepRevisions(added, node);
  if (lease !== null && tree.leases.leases.has(lease)) tree.leases.attach(added, lease);
  return true;
}
