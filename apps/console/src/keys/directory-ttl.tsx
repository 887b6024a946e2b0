// A directory's TTL, which also limits the lifetime of every key in it.

import { clock } from "../parts/format.ts";
import { now } from "../parts/now.ts";
import { usePoll } from "../parts/poll.ts";
import { visibleKey } from "../parts/whitespace.ts";
import { requestJson } from "../session/api.ts";
import { readableForm } from "../session/me.ts";
import { encodeKey } from "./path.ts";

/** The response of `/ui/api/expiry`. */
interface DirectoryExpiry {
  /** The directory at or above the key that expires first. */
  readonly directory: { readonly key: string; readonly leftMs: number } | null;
  /** Whether a directory with a TTL above the key was removed after the index `since`. */
  readonly wasRemoved: boolean;
}

/** The error for an undo that {@link hasLostDirectory} rules out. */
export const LOST_DIRECTORY =
  "The key was in a directory with a TTL, which is gone. It cannot be restored, because it would never expire.";

/** A directory with less time left could expire before a write arrives. */
const MARGIN_MS = 1_000;

/** Reports whether writing a key that was deleted at `index` would recreate an expiring directory without its TTL. */
export async function hasLostDirectory(key: string, index: number): Promise<boolean> {
  const found: DirectoryExpiry = await requestJson(`/ui/api/expiry${encodeKey(key)}?since=${index}`);
  return found.wasRemoved || (found.directory?.leftMs ?? Infinity) < MARGIN_MS;
}

/** Polls the directory at or above `path` that expires first, because a TTL refresh has no watch event. */
export function useDirectoryTtl(path: string): DirectoryExpiry["directory"] {
  const { data, atMs } = usePoll<DirectoryExpiry>(`/ui/api/expiry${encodeKey(readableForm(path) ?? path)}`);
  const directory = data?.directory ?? null;
  return directory && { ...directory, leftMs: Math.max(0, directory.leftMs - Math.max(0, now.value - atMs)) };
}

/** An item for a list of facts. */
export function DirectoryTtl({ path }: { readonly path: string }) {
  const directory = useDirectoryTtl(path);
  if (directory === null) return null;
  const label = directory.key === path ? "TTL" : ["Expires with ", visibleKey(directory.key), " in"];
  return (
    <li class="expiry">
      {label} {clock(Math.ceil(directory.leftMs / 1_000))}
    </li>
  );
}
