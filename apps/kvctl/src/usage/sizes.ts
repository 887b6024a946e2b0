// Parses and formats sizes such as 50MiB.

import { formatSize } from "@kv/shared/size";
import { argumentError } from "../errors/kvctl-error.ts";

const PREFIXES = ["", "K", "M", "G", "T"];

/** Parses bytes with an optional unit. KiB and Ki mean 1,024 bytes, and kB and k mean 1,000. */
export function parseSize(text: string): number {
  const [, amount, prefix = "", binary] =
    /^(\d+(?:\.\d+(?= ?[KMGT]))?) ?(?:([KMGT])(i)?)?B?$/i.exec(text) ?? [];
  const sizeBytes = Math.round(
    Number(amount) * (binary ? 1_024 : 1_000) ** PREFIXES.indexOf(prefix.toUpperCase()),
  );
  if (Number.isSafeInteger(sizeBytes)) return sizeBytes;
  throw argumentError(`expected a size such as 50MiB, 1GB or 4096, got '${text}'`);
}

/** Formats bytes as one word that `parseSize` accepts. */
export function formatSizeWord(sizeBytes: number): string {
  return formatSize(sizeBytes, "");
}

/** Formats the used part of a limit as a percentage. */
export function formatShare(used: number, limit: number): string {
  return limit === 0 ? "-" : `${Math.round((100 * used) / limit)}%`;
}
