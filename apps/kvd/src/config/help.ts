// The usage, flag list and version that kvd prints to stdout. The flag list is generated from the flag table.

import process from "node:process";
import { RELEASE } from "@kv/server/internal/member";
import { V3_VERSION } from "@kv/server/internal/grpc";
import { DOCUMENTED_FLAGS, IGNORED_FLAGS } from "./flags.ts";
import { ownVersion } from "../version.ts";

/** Printed after a command-line error and before the flag list. */
export const USAGE = `usage: kvd [flags]
       start a cluster member, proxy or gateway

       kvd --dev[=3]
       start a temporary member, or a cluster of three, for development

       kvd --version
       print the version

       kvd -h | --help
       list all flags with their defaults
`;

/** Printed before the usage by `--help`. The README has the same command. */
export const FIRST_COMMAND = `kvd
  starts a single member on http://localhost:2379, with data in default.etcd

`;

const ARCHITECTURES: Readonly<Record<string, string>> = { x64: "amd64", ia32: "386" };

/** Formats all documented flags, grouped by section. */
export function flagList(): string {
  const sections = new Map<string, string[]>();
  const ignored = [...IGNORED_FLAGS];
  for (const [name, flag] of DOCUMENTED_FLAGS) {
    if (flag.section === "ignored") {
      ignored.push(name);
      continue;
    }
    const lines = sections.get(flag.section) ?? [];
    sections.set(flag.section, lines);
    const initial = flag.initial === "" ? "''" : flag.initial;
    lines.push(flag.isBoolean ? `  --${name}` : `  --${name} ${initial}`, `      ${flag.description}`);
  }
  const list = [...sections].map(([section, lines]) => `${section} flags:\n${lines.join("\n")}\n`).join("\n");
  return `
${list}
Every setting can be given as an environment variable, such as ETCD_DATA_DIR for --data-dir.
Command-line flags take precedence. With --config-file, only the file applies.

Accepted and ignored: etcd 3's flags that tune storage, gRPC or logging, and --${ignored.join(", --")}.
`;
}

/**
 * The output of `--version`, also logged at startup. The first four lines have etcd's format and order,
 * because scripts parse them; the first one names the etcd release that kvd is compatible with.
 */
export function versionLines(replacesEtcd3: boolean): readonly string[] {
  return [
    `etcd Version: ${replacesEtcd3 ? V3_VERSION : RELEASE.version}`,
    `Git SHA: not an etcd build (kvd ${ownVersion()})`,
    `Go Version: none (Node.js ${process.version})`,
    `Go OS/Arch: ${process.platform}/${ARCHITECTURES[process.arch] ?? process.arch}`,
    `kvd Version: ${ownVersion()}`,
  ];
}
