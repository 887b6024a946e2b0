// Recovers from quorum loss by making a stopped member the only voter. The other members must never start again.
//
//   node force-new-cluster.mjs DATA_DIRECTORY

import { forceNewCluster, pathsOf, reopenStorage, Wal, nodeFileSystem } from "@kv/wal";

const paths = pathsOf(process.argv[2] ?? ".");
if (!(await Wal.exists(paths.wal, nodeFileSystem))) throw new Error(`there is no WAL in ${paths.wal}`);
const storage = await reopenStorage(paths);
await forceNewCluster(storage);
await storage.stable.close();
