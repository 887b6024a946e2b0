// All that works on files of members, as one file of the bundle: loaded by the commands that need it. Were there more
// such files, what they share with run.js would be another two to load at every start. For the same reason nothing here
// imports session.ts but by `import()`.

export { cutDirectory } from "./cut.ts";
export { exportDirectory } from "./export.ts";
export { importIntoV3 } from "./import-v3.ts";
export { inspectDirectories } from "./inspect.ts";
export { listLog } from "./list-log.ts";
export { whyNoLog } from "./place.ts";
export { mayHaveV3Keys } from "./v3-keys-apart.ts";
export { clearV2 } from "../moving/clear-v2.ts";
export { moveToV2 } from "../moving/to-v2.ts";
export { moveToV3 } from "../moving/to-v3.ts";
export { backUp, nodeFileSystem, pathsOf, WalError } from "@kv/wal";
