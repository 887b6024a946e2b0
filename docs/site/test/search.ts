// Checks the first result of common searches, with the index and the options that the built site sends to browsers.
//
//   npm run docs -- --build && node docs/site/test/search.ts

import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { runInNewContext } from "node:vm";
import MiniSearch from "minisearch";
import { OUTPUT, ROOT } from "../src/paths.ts";

/** The page or section that must come first, relative to /docs/. */
const FIRST_RESULTS = {
  "restore backup": "operate/backup-restore#restore-a-cluster",
  "lock stuck": "operate/troubleshooting#a-lock-is-stuck",
  "out of memory": "operate/troubleshooting#out-of-memory-oom",
  "connection refused": "operate/troubleshooting#connection-refused",
  ECONNREFUSED: "operate/troubleshooting#connection-refused",
  "how do I restore a backup": "operate/backup-restore",
  "restore kubernetes": "deploy/kubernetes#restore-on-kubernetes",
  "disk full": "operate/disaster-recovery#free-disk-space",
  "no space left on device": "operate/disaster-recovery#free-disk-space",
  "no leader": "operate/troubleshooting#the-cluster-has-no-leader",
  "certificate expired": "operate/troubleshooting#a-certificate-has-expired",
  "renew certificate": "secure/certificate-rotation",
  "slow writes": "operate/troubleshooting#writes-are-slow-or-time-out",
  "high latency": "operate/troubleshooting#writes-are-slow-or-time-out",
  "add member": "operate/membership#add-a-member",
  "remove member": "operate/membership#remove-a-member",
  "replace failed member": "operate/membership#replace-a-member",
  "add node": "operate/membership",
  "forgot root password": "operate/disaster-recovery#reset-the-root-password",
  "lost quorum": "operate/disaster-recovery#recover-from-quorum-loss",
  "split brain": "operate/disaster-recovery#resolve-a-split-brain",
  "corrupt wal": "operate/",
  "OOM killed": "operate/troubleshooting#out-of-memory-oom",
  "too many open files": "operate/troubleshooting#fd-limit-low",
  "address already in use": "operate/troubleshooting#address-already-in-use",
  "permission denied": "operate/troubleshooting#permission-denied",
  "clock skew": "deploy/sizing#clocks",
  "enable authentication": "secure/authentication",
  "rolling upgrade": "operate/rolling-upgrade",
  "undo change": "operate/undo",
  "feature level": "operate/feature-levels",
  // The weights must not hide the other sections.
  "peer protocol": "internals/peer-protocol",
  "disk format": "internals/disk-format",
  "error codes": "reference/error-codes",
  lease: "develop/leases",
  quota: "operate/share-a-cluster",
  metrics: "operate/metrics",
  performance: "operate/performance",
  "typed values": "develop/typed-values",
  "migrate from etcd": "migrate/",
};

const index = await loadIndex();

for (const [query, expected] of Object.entries(FIRST_RESULTS)) {
  await test(query, () => {
    assert.equal(firstResult(query)?.slice(0, expected.length), expected, `found ${firstResult(query)}`);
  });
}

await test("every message code finds its troubleshooting entry", () => {
  const page = readFileSync(join(ROOT, "docs/operate/troubleshooting.md"), "utf8");
  const entries = (page.match(/(?<=^### )[a-z0-9]+-.*/gm) ?? []).map((heading) => heading.split(", "));
  const misses = entries.flatMap((codes) =>
    codes.filter((code) => firstResult(code) !== `operate/troubleshooting#${codes.join("-")}`),
  );

  assert.ok(entries.length > 0);
  assert.deepEqual(misses, []);
});

function firstResult(query: string): string | undefined {
  return index.search(query)[0]?.id.replace("/docs/", "").replace(".html", "");
}

/** Loads the index as VitePress's search box does. */
async function loadIndex(): Promise<MiniSearch> {
  const [chunk] = globSync("assets/chunks/@localSearchIndexroot.*.js", { cwd: OUTPUT });
  assert.ok(chunk !== undefined, "build the site first: npm run docs -- --build");
  const { default: json } = await import(pathToFileURL(join(OUTPUT, chunk)).href);
  const html = readFileSync(join(OUTPUT, "index.html"), "utf8");
  const [, script] = /<script>(window\.__VP_HASH_MAP__.*?)<\/script>/s.exec(html) ?? [];
  const site = runInNewContext(`${script}; window.__VP_SITE_DATA__`, { window: {} });
  const { options, searchOptions } = site.themeConfig.search.options.miniSearch;
  return MiniSearch.loadJSON(json, { fields: ["title", "titles", "text"], searchOptions, ...options });
}
