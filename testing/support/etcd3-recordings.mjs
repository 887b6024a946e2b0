// Unpacks the directories that scripts/api/record-etcd-dirs.mjs has recorded from etcd 3, etcdutl and kvd 1.3.0.
// Each has a data directory for member `a`, and some also for `b` and `c`.

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { unpackArchive } from "./unpack-archive.mjs";

const FOLDER = join(import.meta.dirname, "../../packages/server/fixtures/etcd-3");

export const ETCD3_RECORDINGS = readdirSync(FOLDER).map((file) => file.replace(".tar.gz", ""));

/** The recorded peer URLs of `a`, `b` and `c`. */
export const RECORDED_PEER_URLS = [1, 2, 3].map((host) => `http://10.0.0.${host}:2380`);

/** Returns the data directories of `a`, `b` and `c`. */
export function unpackRecording(name, directory) {
  unpackArchive(join(FOLDER, `${name}.tar.gz`), directory);
  return ["a", "b", "c"].map((member) => join(directory, member));
}
