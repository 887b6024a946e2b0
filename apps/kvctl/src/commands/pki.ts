// Declares `cluster init` and `tls issue`. Both work offline.

import type { Flag } from "../flags/flags.ts";
import type { Command, CommandGroup } from "../cli/command.ts";

const COMMON_FLAGS: readonly Flag[] = [
  { name: "dir", kind: "text", help: "directory for the CAs, certificates and members' folders (required)" },
  { name: "days", kind: "integer", help: "validity of member and client certificates (default: 365)" },
];

export const init: Command = {
  name: "init",
  usage: "NAME=HOST[,HOST...]...",
  summary: "write the certificates and configuration files for a new cluster with mTLS",
  example: "kvctl cluster init --dir pki a=10.0.0.1 b=10.0.0.2 c=10.0.0.3",
  flags: [
    ...COMMON_FLAGS,
    { name: "client-port", kind: "integer", help: "port for clients (default: 2379)" },
    { name: "peer-port", kind: "integer", help: "port for peers (default: 2380)" },
    { name: "data-dir", kind: "text", help: "data directory on each host (default: data, in its folder)" },
    {
      name: "level",
      kind: "integer",
      help: "feature level; 1 to 3 mean 4, as for any new cluster (default: 4)",
    },
  ],
  run: async (call) => (await import("../pki/directory.ts")).initCluster(call),
};

const issue: Command = {
  name: "issue",
  usage: "NAME[=HOST,...]...",
  summary: "add or renew the certificates of members or clients",
  example: "kvctl tls issue --dir pki --client web",
  flags: [
    ...COMMON_FLAGS,
    { name: "client", kind: "boolean", help: "the names are clients instead of members" },
    { name: "renew", kind: "boolean", help: "replace the key and certificate, keeping the subject and SANs" },
  ],
  run: async (call) => (await import("../pki/directory.ts")).issueCertificates(call),
};

export const tls: CommandGroup = {
  name: "tls",
  summary: "issue certificates from the CAs that cluster init created",
  commands: [issue],
};
