// Stores the cluster's peer URLs in `<data dir>/proxy/cluster`. Once the file exists, it overrides the flags.

import { open, readFile, rename } from "node:fs/promises";
import { join } from "node:path";
import { nodeFileSystem } from "@kv/server";
import { parseJson } from "@kv/shared/parse-json";
import { z } from "zod";
import { KvdError } from "../errors.ts";
import { isSystemError } from "../log/system-error.ts";
import { inaccessibleDataDir } from "../member/data-dir.ts";

const FILE_MODE = 0o600;

const content = z.object({ PeerURLs: z.array(z.string()).min(1) });

/** The cluster file of a data directory. Writes must not overlap. */
export class ClusterFile {
  readonly path: string;
  readonly #directory: string;

  constructor(dataDir: string) {
    this.#directory = join(dataDir, "proxy");
    this.path = join(this.#directory, "cluster");
  }

  /**
   * Returns the saved peer URLs, or null if there is no file. Creates the directory.
   *
   * @throws {KvdError} `E_DATA_DIR` if the directory is inaccessible, `E_CLUSTER_FILE` if the file lists no
   *   URLs.
   */
  async read(): Promise<readonly string[] | null> {
    let text: string;
    try {
      await nodeFileSystem.makeDirectory(this.#directory);
      text = await readFile(this.path, "utf8");
    } catch (error) {
      if (!isSystemError(error)) throw error;
      if (error.code === "ENOENT") return null;
      throw inaccessibleDataDir(error);
    }
    const parsed = content.safeParse(parseJson(text));
    if (parsed.success) return parsed.data.PeerURLs;
    throw new KvdError("E_CLUSTER_FILE", "cluster file is not a list of peer URLs", {
      fields: { code: "proxy-cluster-file-invalid", path: this.path },
    });
  }

  /** Replaces the file atomically and durably. */
  async write(peerUrls: readonly string[]): Promise<void> {
    const backup = `${this.path}.bak`;
    const file = await open(backup, "w", FILE_MODE);
    try {
      await file.writeFile(JSON.stringify({ PeerURLs: peerUrls }));
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(backup, this.path);
    await nodeFileSystem.syncDirectory(this.#directory);
  }
}
