// Builds the requests to the usage and quota routes.

import type { RequestOptions } from "@kv/client";
import type { Call } from "../cli/command.ts";
import { argumentError } from "../errors/kvctl-error.ts";

/** A member waits up to two seconds for a hung peer before it responds. */
const TIMEOUT_MIN_MS = 3_500;

/** Returns the options of a request that makes the member query its peers or scan a directory. */
export function slowRequest({ globals: { timeoutMs } }: Call, signal?: AbortSignal): RequestOptions {
  return { timeoutMs: timeoutMs === 0 ? 0 : Math.max(timeoutMs, TIMEOUT_MIN_MS), signal };
}

/** Returns a directory as the end of a URL path. An empty one, from an unset variable, must not mean the root. */
export function directoryPath(directory: string): string {
  const names = directory.split("/").filter((name) => name !== "");
  if (directory === "" || !directory.isWellFormed() || names.some((name) => name === "." || name === ".."))
    throw argumentError(`expected a directory such as /app, got '${directory}'`);
  return `/${names.map(encodeURIComponent).join("/")}`;
}
