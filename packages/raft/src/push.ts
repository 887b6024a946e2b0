// Appends to lists that usually hold one item.

/**
 * Appends `item`, and returns the list that the caller must keep. An empty list is replaced, because V8 would reserve
 * 17 slots for its first `push`.
 */
export function pushed<T>(list: T[], item: T): T[] {
  if (list.length === 0) return [item];
  list.push(item);
  return list;
}
