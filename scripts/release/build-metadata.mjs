// The semver build metadata that kvd and kvctl append to their version. scripts/bootstrap.mjs sets KV_COMMIT.

import process from "node:process";

const commit = process.env.KV_COMMIT ?? "";
if (!/^[\dA-Za-z.-]*$/.test(commit)) throw new Error("KV_COMMIT may contain only letters, digits, . and -");

/** `+COMMIT`, or "" if the commit is unknown. */
export const BUILD_METADATA = commit === "" ? "" : `+${commit}`;
