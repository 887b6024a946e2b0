// The banner that tells a person at a terminal where the server is and what to do next. --dev prints it for its
// cluster, and a new single member prints it for itself.

import { setTimeout as delay } from "node:timers/promises";
import { UPGRADE_COMMAND } from "@kv/server/internal";
import type { KvdConfig } from "./config/config.ts";
import { memberReport } from "./dev/channel.ts";
import type { MemberReport } from "./dev/channel.ts";
import type { Running } from "./running.ts";
import { ownVersion } from "./version.ts";

const POLL_INTERVAL_MS = 100;
const LABEL_WIDTH = 10;

/** What a banner reports. */
export interface Banner {
  /** The first lines, which describe the cluster. */
  readonly heading: readonly string[];
  readonly clientUrls: readonly string[];
  readonly hasConsole: boolean;
  readonly featureLevel: number;
  /** Where the data or the log files are. */
  readonly files: Row;
  /** Further labelled lines. */
  readonly rows?: readonly Row[];
  readonly warning?: string | undefined;
}

type Row = readonly [label: string, text: string];

/** Whether a member serves requests, and has reached the feature level that it was started with. */
export function isServingAt(report: MemberReport | null, featureLevel: number): boolean {
  return report?.isHealthy === true && report.featureLevel >= featureLevel;
}

/** Waits until a new single member serves requests, and returns its banner. Returns null for any other server. */
export async function memberBanner({ server, ui }: KvdConfig, running: Running): Promise<string | null> {
  if (running.isNew !== true) return null;
  for (;;) {
    const report = memberReport.parse(running.state());
    if (report.memberCount > 1) return null;
    if (isServingAt(report, server.featureLevel ?? 0)) {
      const { featureLevel } = report;
      return formatBanner({
        heading: [
          "",
          `kvd ${ownVersion()} is ready at feature level ${featureLevel}. Ctrl-C stops it and keeps its data.`,
        ],
        clientUrls: server.advertiseClientUrls.slice(0, 1),
        hasConsole: ui !== "off",
        featureLevel,
        files: ["Data", server.dataDir],
      });
    }
    await delay(POLL_INTERVAL_MS);
  }
}

/** Returns the text of a banner. Its commands are in the order in which a new user runs them. */
export function formatBanner(banner: Banner): string {
  const { heading, clientUrls, hasConsole, featureLevel, files, rows = [], warning } = banner;
  const [firstUrl = ""] = clientUrls;
  const lines = [
    ...heading,
    "",
    ...(hasConsole ? [formatRow(["Console", `${firstUrl}/ui/`])] : []),
    formatRow(files),
    formatRow(["kvctl", `export ETCDCTL_ENDPOINTS=${clientUrls.join(",")}`]),
    ...rows.map(formatRow),
    ...(featureLevel > 0
      ? []
      : [
          "",
          "Transactions, leases, quotas, learners and the v3 API are off, so that etcd can still open the data.",
          "kvctl apply needs transactions. To turn all of these on permanently, run:",
          `  ${UPGRADE_COMMAND}`,
        ]),
    "",
    "To store a YAML, JSON or .env file as keys, and to revert the last change:",
    "  kvctl apply /config --file config.yaml",
    "  kvctl undo /config",
    ...(warning === undefined ? [] : ["", warning]),
  ];
  return `${lines.join("\n")}\n\n`;
}

function formatRow([label, text]: Row): string {
  return `${label}:`.padEnd(LABEL_WIDTH) + text;
}
