// A migration that read v2 from a lagging member would drop or overwrite the latest writes.

import { expect, test } from "vitest";
import { put } from "../../../../testing/harness/keys.ts";
import {
  etcdWithV2,
  hasEtcd,
  interceptingProxy,
  kvctl,
  splitProxy,
  v3,
} from "../../../../testing/harness/migration.ts";
import { isLocalRead } from "../../../../testing/support/lagging-member.mjs";

test.skipIf(!hasEtcd)("each migration reads v2 keys with a quorum", async () => {
  const etcd = await etcdWithV2();
  await put(etcd.clientUrl, "/a", "1");
  await v3(etcd, "put", "/_hidden", "1");
  const requests: [string, URL][] = [];
  const proxy = await interceptingProxy(etcd, async ({ method = "", url = "" }) => {
    requests.push([method, new URL(url, etcd.clientUrl)]);
  });
  const url = await splitProxy(etcd, proxy);

  for (const direction of ["to-v3", "to-v2"]) await kvctl(url, "gateway", direction);

  expect(requests.map(([method]) => method)).toContain("GET");
  expect(requests.filter((request) => isLocalRead(...request)).map(String)).toEqual([]);
});
