// Tests repeated and interrupted migrations: rehearsals, playbooks that run twice, and holds that expire
// early.

import { readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { TestGateway } from "../../../../testing/harness/gateway.ts";
import { get, keys, put } from "../../../../testing/harness/keys.ts";
import {
  kvctlWithStderr,
  asRoot,
  compact,
  releaseHold,
  etcdWithV2,
  exported,
  hasEtcd,
  interceptingProxy,
  kvctl,
  newGateway,
  autoDispose,
  v3,
  splitProxy,
} from "../../../../testing/harness/migration.ts";
import { until } from "../../../../testing/harness/until.ts";

describe.skipIf(!hasEtcd)("repeated migration", () => {
  test("to-v2 fails only if users were changed through gateways", async () => {
    const etcd = await etcdWithV2();
    const move = (direction: string): Promise<string> =>
      asRoot(etcd.clientUrl, "gateway", direction, "--data-dir", etcd.dataDir);
    for (const user of ["root:pw", "eve:e"]) await kvctl(etcd.clientUrl, "user", "add", user);
    await kvctl(etcd.clientUrl, "auth", "enable");
    for (const line of ["role add gone", "user grant eve --roles gone", "role remove gone"])
      await asRoot(etcd.clientUrl, ...line.split(" "));
    await asRoot(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir, "--open-v3");
    expect(await move("to-v2")).toContain("apply from now on; passwords cannot be compared\n");
    await move("to-v3");
    const gateway = await newGateway(etcd);
    await asRoot(gateway.clientUrl, "user", "add", "shop:s");
    await asRoot(gateway.clientUrl, "user", "remove", "eve");

    await expect(kvctl(etcd.clientUrl, "-u", "root:pw", "gateway", "to-v2")).rejects.toThrow(
      "nothing was switched: permissions differ between v2 and the gateways for user eve, user shop: update them in v2; passwords cannot be compared, and may have changed for user shop:",
    );

    expect(await asRoot(gateway.clientUrl, "user", "list")).toBe("root\nshop\n");
  });

  test("to-v2 into a cleared v2 requires matching users and permissions", async () => {
    const etcd = await etcdWithV2();
    const old = etcd.clientUrl;
    const runAll = async (...lines: string[]): Promise<void> => {
      for (const line of lines) await asRoot(old, ...line.split(" "));
    };
    const enable = ["user add root:pw", "auth enable", "role grant guest --path '/*' --readwrite"];
    const grants = [
      "role revoke guest --path '/*' --readwrite",
      "user add app:a",
      "user grant app --roles guest",
    ];
    await put(old, "/secret", "x");
    await runAll(...enable, ...grants, `gateway to-v3 --open-v3 --data-dir ${etcd.dataDir}`);
    await runAll("gateway clear-v2 --no-gateway", ...enable);

    await expect(kvctl(old, "-u", "root:pw", "gateway", "to-v2", "--overwrite")).rejects.toThrow(
      "permissions differ between v2 and the gateways for role guest, user app:",
    );
    await expect(kvctl(old, "gateway", "to-v2")).rejects.toThrow("for comparison; add -u root");
    await expect(kvctl(old, "-u", "root:pw", "gateway", "to-v3", "--data-dir", etcd.dataDir)).rejects.toThrow(
      "gateways already serve v3, and v2 has different users or roles (/2/",
    );

    await runAll(...grants, "gateway to-v2");
    expect((await keys("GET", old, "/secret")).status).toBe(401);
    expect(await asRoot(old, "get", "/secret")).toBe("x\n");
  });

  test("to-v2 fails if a user is removed while keys are being copied", async () => {
    const etcd = await etcdWithV2();
    for (const user of ["root:pw", "eve:e"]) await kvctl(etcd.clientUrl, "user", "add", user);
    await kvctl(etcd.clientUrl, "auth", "enable");
    await asRoot(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir, "--open-v3");
    const url = await interceptingProxy(etcd, async () => {
      if ((await v3(etcd, "get", ".kvd/way-back")) !== "") await v3(etcd, "del", ".kvd/2/users/eve");
    });

    await expect(kvctl(await splitProxy(etcd, url), "-u", "root:pw", "gateway", "to-v2")).rejects.toThrow(
      "nothing was switched: permissions differ between v2 and the gateways for user eve:",
    );
  });

  test("backup warns that migrated keys are not included", async () => {
    const etcd = await etcdWithV2();
    const backUp = (name: string): Promise<string> =>
      kvctlWithStderr(
        etcd.clientUrl,
        "backup",
        "--data-dir",
        etcd.dataDir,
        "--backup-dir",
        join(etcd.dataDir, name),
      );
    await put(etcd.clientUrl, "/a", "1");
    expect(await backUp("before")).toBe("");

    await kvctl(etcd.clientUrl, "gateway", "to-v3");

    // etcd commits to its database asynchronously.
    let count = 0;
    const warning = await until("a warning", async () => (await backUp(`after-${++count}`)) || null);
    expect(warning).toMatch(/^Warning: {2}this backup contains only v2 keys/);
  });

  test("to-v3 fails if v2 has authentication and v3 does not", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/secret", "x");
    await kvctl(etcd.clientUrl, "user", "add", "root:pw");
    await kvctl(etcd.clientUrl, "auth", "enable");
    const move = ["-u", "root:pw", "gateway", "to-v3", "--data-dir", etcd.dataDir];

    for (const more of [[], ["--overwrite"]])
      await expect(kvctl(etcd.clientUrl, ...move, ...more)).rejects.toThrow(
        "nothing was copied: authentication is enabled in v2 but not in etcd's v3 API",
      );
    expect(await v3(etcd, "get", "--from-key", "")).toBe("");

    for (const line of ["user add root:pw", "user grant-role root root", "auth enable"])
      await v3(etcd, ...line.split(" "));
    await kvctl(etcd.clientUrl, ...move);
    expect(await v3(etcd, "--user=root:pw", "get", "--print-value-only", "/secret")).toBe("x\n");
  });

  test("clear-v2 fails while hidden or binary keys exist only in v2", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/a", "/_hidden"]) await put(etcd.clientUrl, key, "1");
    await keys("PUT", etcd.clientUrl, "/bytes?value=%ff");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await put(etcd.clientUrl, "/late", "1");
    const ofDirectory = (direction: string): Promise<string> =>
      kvctl(etcd.clientUrl, "gateway", direction, "--no-gateway", "--data-dir", etcd.dataDir);

    await expect(ofDirectory("clear-v2")).rejects.toThrow(
      /v2 would lose \/late, .*; only v2 has the values of (\/_hidden, \/bytes|\/bytes, \/_hidden):/,
    );

    await ofDirectory("to-v3");
    expect(await ofDirectory("clear-v2")).toContain("removed the 4 keys");
  });

  test("backup warns about v3 keys even after old WAL segments were purged", async () => {
    const etcd = await etcdWithV2(["--snapshot-count", "2"]);
    const wal = join(etcd.dataDir, "member", "wal");
    const value = Buffer.alloc(1_000_000, "x").toString("base64");
    const body = JSON.stringify({ key: btoa("/large"), value });
    const write = async (): Promise<string> =>
      (await fetch(`${etcd.clientUrl}/v3/kv/put`, { method: "POST", body })).text();
    const segments = (): string[] => readdirSync(wal).filter((name) => name.endsWith(".wal"));
    while (segments().length < 2) expect(await write()).toContain("revision");
    for (let i = 0; i < 10; i++) await put(etcd.clientUrl, "/a", "1");
    await etcd.crash();
    rmSync(join(wal, segments().toSorted()[0] ?? ""));

    const copy = join(etcd.dataDir, "copy");
    expect(
      await kvctlWithStderr(etcd.clientUrl, "backup", "--data-dir", etcd.dataDir, "--backup-dir", copy),
    ).toMatch(/^Warning: {2}this backup contains only v2 keys/);
  });

  test("to-v3 rejects a data directory that lags the server", async () => {
    const [etcd, other] = [await etcdWithV2(), await etcdWithV2()];
    await put(etcd.clientUrl, "/a", "1");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", other.dataDir)).rejects.toThrow(
      "It may belong to a stopped or removed member, or to another cluster.",
    );
  });

  test("to-v3 rejects a data directory that is ahead of the server", async () => {
    const [etcd, stale] = [await etcdWithV2(), await etcdWithV2()];
    await put(etcd.clientUrl, "/a", "new");
    for (let i = 0; i < 5; i++) await put(stale.clientUrl, "/a", "old");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", stale.dataDir)).rejects.toThrow(
      "It may predate a restore, or belong to another cluster.",
    );
    expect(await v3(etcd, "get", "/a")).toBe("");
  });

  test("to-v3 --from requires the local keys to be migrated first and does not undo a delete", async () => {
    const [etcd, other] = [await etcdWithV2(), await etcdWithV2()];
    await put(etcd.clientUrl, "/own", "1");
    for (let i = 0; i < 5; i++) await put(other.clientUrl, "/other", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const fetchOthers = (): Promise<string> =>
      kvctl(etcd.clientUrl, "gateway", "to-v3", "--from", other.clientUrl);

    await expect(fetchOthers()).rejects.toThrow("run to-v3 without --from first");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await fetchOthers();
    expect(await v3(etcd, "get", "--keys-only", "--prefix", "/")).toBe("/other\n\n/own\n\n");

    await v3(etcd, "del", "/other");
    await expect(fetchOthers()).rejects.toThrow("clients deleted /other after the migration");
  });

  test.for([
    { words: ["put", "/own", "new"], rejection: "may have newer values for /own." },
    { words: ["del", "/own"], rejection: "clients deleted /own after the migration." },
  ])(
    "a second to-v3 fails after a migration from another cluster: $rejection",
    async ({ words, rejection }) => {
      const [etcd, other] = [await etcdWithV2(), await etcdWithV2()];
      await put(etcd.clientUrl, "/own", "old");
      await put(other.clientUrl, "/other", "1");
      await kvctl(etcd.clientUrl, "gateway", "to-v3");
      await v3(etcd, ...words);
      await kvctl(etcd.clientUrl, "gateway", "to-v3", "--from", other.clientUrl, "--overwrite");

      await expect(kvctl(etcd.clientUrl, "gateway", "to-v3")).rejects.toThrow(rejection);
    },
  );

  test.for(["a listing", "its files"])(
    "clear-v2 detects new v2 writes by content rather than index: %s",
    async (source) => {
      const etcd = await etcdWithV2();
      const more = source === "a listing" ? [] : ["--data-dir", etcd.dataDir];
      const clear = (): Promise<string> =>
        kvctl(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway", ...more);
      for (const key of ["/changed", "/gone"]) await put(etcd.clientUrl, key, "old");
      await kvctl(etcd.clientUrl, "gateway", "to-v3");
      await v3(etcd, "put", "/changed", "new");
      await v3(etcd, "del", "/gone");
      // Simulates an index that went back and then caught up through heartbeat writes.
      const { modifiedIndex } = await put(etcd.clientUrl, "/forgotten", "1");
      await v3(etcd, "put", ".kvd/v2-index", String(modifiedIndex));

      await expect(clear()).rejects.toThrow("v2 would lose /forgotten, written to v2 after the migration");

      await keys("DELETE", etcd.clientUrl, "/forgotten");
      await v3(etcd, "put", ".kvd/v2-index", "1000");
      expect(await clear()).toContain("removed the 2 keys");
    },
  );

  test.for(["came from another cluster", "was restored"])(
    "clear-v2 detects new v2 keys with low indexes if v3 %s",
    async (history) => {
      const [etcd, other] = [await etcdWithV2(), await etcdWithV2()];
      for (let i = 0; i < 5; i++) await put(other.clientUrl, "/other", "1");
      await kvctl(etcd.clientUrl, "gateway", "to-v3", "--from", other.clientUrl);
      if (history === "was restored") await v3(etcd, "put", ".kvd/v2-index", "1000");
      await put(etcd.clientUrl, "/forgotten", "1");

      await expect(kvctl(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway")).rejects.toThrow(
        "v2 would lose /forgotten,",
      );
    },
  );

  test("migrates directory TTL updates, which etcd 3.5 rejects", async () => {
    const etcd = await etcdWithV2();
    const old = etcd.clientUrl;
    const move = (direction: string): Promise<string> =>
      kvctl(old, "gateway", direction, "--data-dir", etcd.dataDir);
    await put(old, "/app/port", "1");
    await keys("PUT", old, "/short?dir=true&ttl=600");
    const { status } = await keys("PUT", old, "/short?dir=true&prevExist=true&ttl=700");
    const file = join(etcd.dir, "keys.json");
    writeFileSync(file, await kvctl(old, "export", "/app"));
    await kvctl(old, "import", "--file", file, "/app");

    await move("to-v3");
    const gateway = await newGateway(etcd);
    await keys("PUT", gateway.clientUrl, "/short?dir=true&prevExist=true&ttl=900");
    if (status === 500) {
      await expect(move("to-v2")).rejects.toThrow("etcd 3.5 cannot change the TTL of the directory /short:");
      await keys("DELETE", old, "/short?recursive=true");
    }
    await move("to-v2");

    expect(Number(/"ttl":(\d+)/.exec(await kvctl(old, "export", "/short"))?.[1])).toBeGreaterThan(700);
  });

  test("to-v2 warns about backups, and a restored snapshot can still be served", async () => {
    const etcd = await etcdWithV2();
    const move = (direction: string): Promise<string> =>
      kvctlWithStderr(etcd.clientUrl, "gateway", direction, "--prefix=/p");
    await put(etcd.clientUrl, "/a", "1");
    const gateway = await autoDispose(
      await TestGateway.at([etcd.clientUrl], ["--gateway-prefix=/p"]),
    ).start();
    await move("to-v3");
    expect(await move("to-v2")).toContain("use kvctl backup from now on");
    await keys("DELETE", etcd.clientUrl, "/a"); // a snapshot restore leaves v2 empty

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--prefix=/p")).rejects.toThrow(
      "If etcd was restored from a snapshot, run 'etcdctl del /p.kvd/serves'",
    );

    await v3(etcd, "del", "/p.kvd/serves");
    expect((await until("the key of v3", () => get(gateway.clientUrl, "/a"))).value).toBe("1");
  });

  test("to-v2 from a listing keeps a hidden key that is newer in v2", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/_hidden", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir);
    await put(etcd.clientUrl, "/_hidden", "2");

    await kvctl(etcd.clientUrl, "gateway", "to-v2");

    expect((await get(etcd.clientUrl, "/_hidden")).value).toBe("2");
  });

  test("to-v3 removes users left by an interrupted migration and since deleted from v2", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "user", "add", "root:pw");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    for (const key of [".kvd/2/users/eve", "/of-others"]) await v3(etcd, "put", key, "{}");

    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir);

    expect(await v3(etcd, "get", "--keys-only", "--prefix", ".kvd/2/users/")).toBe(".kvd/2/users/root\n\n");
    expect(await v3(etcd, "get", "--print-value-only", "/of-others")).toBe("{}\n");
  });

  test("to-v2 overwrites direct v2 writes only with --overwrite, and lists them", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    for (const key of ["/a", "/late"]) await put(etcd.clientUrl, key, "2");

    for (const more of [[], ["--data-dir", etcd.dataDir]])
      await expect(kvctl(etcd.clientUrl, "gateway", "to-v2", ...more)).rejects.toThrow(
        "nothing was copied: v2 would lose /late, /a, written to v2 after the migration",
      );
    expect((await get(etcd.clientUrl, "/a")).value).toBe("2");
    expect(await kvctlWithStderr(etcd.clientUrl, "gateway", "to-v2", "--overwrite")).toMatch(
      /^Warning: {2}v2 loses \/a, \/late: /,
    );
  });

  test("to-v2 fails if the v3 copies were deleted", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/app/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await v3(etcd, "del", "--prefix", "/");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v2")).rejects.toThrow(
      "nothing was copied: v3 has no keys, and v2 would lose /app/a",
    );
    await v3(etcd, "put", "/of-others", "1");
    await expect(kvctl(etcd.clientUrl, "gateway", "to-v2")).rejects.toThrow(
      "nothing was copied: v2 would lose most of its keys (/app/a), which v3 does not have",
    );
  });

  test("to-v2 may delete half of the keys, and any number of keys with a TTL", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/a", "/gone/b"]) await put(etcd.clientUrl, key, "1");
    for (const key of ["/gone/c", "/gone/d"]) await keys("PUT", etcd.clientUrl, `${key}?value=1&ttl=600`);
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await v3(etcd, "del", "--prefix", "/gone/");

    await kvctl(etcd.clientUrl, "gateway", "to-v2");

    expect(await kvctl(etcd.clientUrl, "ls", "/gone")).toBe("");
  });

  test("to-v2 lists keys that it re-creates after they were deleted from v2", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/kept", "/revoked"]) await put(etcd.clientUrl, key, "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await v3(etcd, "put", "/new", "1");
    await keys("DELETE", etcd.clientUrl, "/revoked");

    expect(await kvctlWithStderr(etcd.clientUrl, "gateway", "to-v2")).toMatch(
      /^Warning: {2}v2 gains \/revoked: /,
    );
  });

  test("to-v3 fails from a cleared v2 that a leftover client has written to", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/a", "/b", "/heartbeat"]) await put(etcd.clientUrl, key, "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await kvctl(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway");
    await put(etcd.clientUrl, "/heartbeat", "2");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--delete")).rejects.toThrow(
      "nothing was copied: v3 would lose most of its keys (/a, /b), which v2 does not have",
    );
  });

  test("a retried to-v2 distinguishes its own earlier copies from direct v2 writes", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await v3(etcd, "put", "/a", "1");
    const url = await splitProxy(etcd, await interceptingProxy(etcd, () => releaseHold(etcd)));
    await expect(kvctl(url, "gateway", "to-v2")).rejects.toThrow("nothing was switched");
    await v3(etcd, "put", "/a", "2");
    await put(etcd.clientUrl, "/forgotten", "1");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v2")).rejects.toThrow(
      "v2 would lose /forgotten, written",
    );
    await keys("DELETE", etcd.clientUrl, "/forgotten");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");

    expect((await get(etcd.clientUrl, "/a")).value).toBe("2");
  });

  test.for(["remembers", "has compacted"])(
    "a second to-v3 does not undo a delete if etcd %s the switch",
    async (history) => {
      const etcd = await etcdWithV2();
      for (const key of ["/jobs/done", "/jobs/open", "/_hidden"]) await put(etcd.clientUrl, key, "1");
      await kvctl(etcd.clientUrl, "gateway", "to-v3");
      await v3(etcd, "del", "/jobs/done");
      if (history === "has compacted") await compact(etcd);
      const again = ["gateway", "to-v3", "--data-dir", etcd.dataDir];

      await expect(kvctl(etcd.clientUrl, ...again)).rejects.toThrow(
        `gateways already serve v3, and clients ${history === "remembers" ? "deleted" : "may have deleted"} /jobs/done after`,
      );

      expect(await v3(etcd, "get", "/jobs/done")).toBe("");
      await kvctl(etcd.clientUrl, ...again, "--overwrite");
      expect(await v3(etcd, "get", "--print-value-only", "/jobs/done")).toBe("1\n");
    },
  );

  test("a second to-v3 copies v2 writes made after a rehearsal, even if the key expired in v3", async () => {
    const etcd = await etcdWithV2();
    await keys("PUT", etcd.clientUrl, "/alive?value=1&ttl=3");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await until("the end in v3", async () => ((await v3(etcd, "get", "/alive")) === "" ? true : null));
    for (const key of ["/alive", "/new"]) await put(etcd.clientUrl, key, "2");
    await compact(etcd);

    await kvctl(etcd.clientUrl, "gateway", "to-v3");

    expect(await v3(etcd, "get", "--print-value-only", "--prefix", "/")).toBe("2\n2\n");
  });

  test("to-v3 from a cleared v2 keeps keys and authentication", async () => {
    const etcd = await etcdWithV2();
    const old = etcd.clientUrl;
    await put(old, "/secret", "x");
    await kvctl(old, "gateway", "to-v3");
    await kvctl(old, "gateway", "clear-v2", "--no-gateway");
    await expect(kvctl(old, "gateway", "to-v3", "--delete")).rejects.toThrow(
      "nothing was copied: v2 has no keys, and v3 would lose /secret",
    );
    await kvctl(old, "user", "add", "root:pw");
    await kvctl(old, "role", "add", "guest");
    await kvctl(old, "auth", "enable");
    const move = ["-u", "root:pw", "gateway", "to-v3", "--open-v3", "--data-dir", etcd.dataDir];
    await kvctl(old, ...move);
    await kvctl(old, "-u", "root:pw", "gateway", "clear-v2", "--no-gateway");

    for (const more of [[], ["--overwrite"], ["--overwrite", "--delete"]])
      await expect(kvctl(old, ...move, ...more)).rejects.toThrow(
        "authentication is enabled on the gateways but not in v2",
      );

    const gateway = await newGateway(etcd);
    expect((await keys("GET", gateway.clientUrl, "/secret")).status).toBe(401);
    expect(await kvctl(gateway.clientUrl, "-u", "root:pw", "get", "/secret")).toBe("x\n");
  });
});

describe.skipIf(!hasEtcd)("migration with an expired hold", () => {
  test.for([
    { when: "before the rest is copied", endedAt: 4 },
    { when: "before the switch", endedAt: 5 },
  ])("to-v3 includes client changes if the hold expires $when", async ({ endedAt }) => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const gateway = await newGateway(etcd);
    let readCount = 0;
    const url = await interceptingProxy(etcd, async () => {
      // kvctl reads the index and the tree for the first copy, both again under the hold, and then the index
      // once more.
      if (++readCount === 3) await put(etcd.clientUrl, "/between", "1");
      if (readCount !== endedAt) return;
      await releaseHold(etcd);
      await put(gateway.clientUrl, "/late", "1");
      if (readCount === 5) await keys("DELETE", gateway.clientUrl, "/between");
    });

    await kvctl(await splitProxy(etcd, url), "gateway", "to-v3");

    expect(await v3(etcd, "get", "--print-value-only", "/late")).toBe("1\n");
    expect(await exported(gateway.clientUrl)).toBe(await exported(etcd.clientUrl));
  });

  test("to-v3 reports a stall if every hold expires", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const url = await interceptingProxy(etcd, () => releaseHold(etcd));

    await expect(kvctl(await splitProxy(etcd, url), "gateway", "to-v3")).rejects.toThrow(
      "nothing was switched: the hold expired",
    );

    expect(await v3(etcd, "get", "/a")).toBe("");
  });

  test("to-v2 includes client changes made after the hold expired", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const gateway = await newGateway(etcd);
    let hasEnded = false;
    const url = await interceptingProxy(etcd, async () => {
      if (hasEnded || !(await releaseHold(etcd))) return;
      hasEnded = true;
      await put(gateway.clientUrl, "/late", "1");
    });

    await kvctl(await splitProxy(etcd, url), "gateway", "to-v2");

    expect((await get(etcd.clientUrl, "/late")).value).toBe("1");
  });
});

test.skipIf(!hasEtcd)(
  "a migration that exceeds etcd's quota reports the impact and leaves v2 working",
  async () => {
    const etcd = await etcdWithV2(["--quota-backend-bytes=400000"]);
    for (let i = 0; i < 10; i++) await put(etcd.clientUrl, `/large/${i}`, "x".repeat(200_000));

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--no-gateway")).rejects.toThrow(
      "etcd has exceeded its storage quota",
    );

    expect((await put(etcd.clientUrl, "/after", "1")).value).toBe("1");
  },
);
