// Addresses a directory so that a grant on its contents suffices. The server matches grants against the request
// path, so `/a/*` covers `/a/` but not `/a`.

import { EtcdErrorCode, isCode } from "./errors.ts";

/** Calls `send` with a trailing slash. If that is denied, tries the exact name, which a role may list instead. */
export async function inDirectory<T>(directory: string, send: (path: string) => Promise<T>): Promise<T> {
  if (directory.endsWith("/")) return send(directory);
  try {
    return await send(`${directory}/`);
  } catch (error) {
    if (!isCode(error, EtcdErrorCode.Unauthorized)) throw error;
    return send(directory);
  }
}
