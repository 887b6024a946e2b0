// Moves that do not happen once and at one go: rehearsals, playbooks that run again, and holds that end too early.

import { readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { TestGateway } from "./harness/gateway.ts";
import { get, keys, put } from "./harness/keys.ts";
import {
  allOf,
  asRoot,
  compact,
  endHold,
  etcdWithV2,
  exported,
  hasEtcd,
  inFrontOf,
  kvctl,
  newGateway,
  used,
  v3,
  withV3Of,
} from "./harness/moves.ts";
import { until } from "./harness/until.ts";

describe.skipIf(!hasEtcd)("after an earlier move, keys move", () => {
  test("and back only on demand when users were changed at gateways, and else by itself", async () => {
    const etcd = await etcdWithV2();
    const move = (way: string): Promise<string> =>
      asRoot(etcd.clientUrl, "gateway", way, "--data-dir", etcd.dataDir);
    for (const user of ["root:pw", "eve:e"]) await kvctl(etcd.clientUrl, "user", "add", user);
    await kvctl(etcd.clientUrl, "auth", "enable");
    for (const line of ["role add gone", "user grant eve --roles gone", "role remove gone"])
      await asRoot(etcd.clientUrl, ...line.split(" "));
    await asRoot(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir, "--open-v3");
    expect(await move("to-v2")).toContain("those that v2 has: passwords cannot be compared\n");
    await move("to-v3");
    const gateway = await newGateway(etcd);
    await asRoot(gateway.clientUrl, "user", "add", "shop:s");
    await asRoot(gateway.clientUrl, "user", "remove", "eve");

    await expect(kvctl(etcd.clientUrl, "-u", "root:pw", "gateway", "to-v2")).rejects.toThrow(
      "nothing was switched: v2 has other rights than gateways for user eve, user shop: make them the same there; passwords cannot be compared, and may be new for user shop:",
    );

    expect(await asRoot(gateway.clientUrl, "user", "list")).toBe("root\nshop\n");
  });

  test("and back to a v2 that was cleared only when it has the same users and rights again", async () => {
    const etcd = await etcdWithV2();
    const old = etcd.clientUrl;
    const typeAll = async (...lines: string[]): Promise<void> => {
      for (const line of lines) await asRoot(old, ...line.split(" "));
    };
    const rights = [
      "role revoke guest --path '/*' --readwrite",
      "user add app:a",
      "user grant app --roles guest",
    ];
    await put(old, "/secret", "x");
    await typeAll(
      "user add root:pw",
      "auth enable",
      ...rights,
      `gateway to-v3 --open-v3 --data-dir ${etcd.dataDir}`,
    );
    await typeAll("gateway clear-v2 --no-gateway", "user add root:pw", "auth enable");

    await expect(kvctl(old, "-u", "root:pw", "gateway", "to-v2", "--overwrite")).rejects.toThrow(
      "v2 has other rights than gateways for role guest, user app:",
    );
    await expect(kvctl(old, "gateway", "to-v2")).rejects.toThrow("cannot be compared: add -u root");
    await expect(kvctl(old, "-u", "root:pw", "gateway", "to-v3", "--data-dir", etcd.dataDir)).rejects.toThrow(
      "gateways serve v3 already, and v2 has other users or roles (/2/",
    );

    await typeAll(...rights, "gateway to-v2");
    expect((await keys("GET", old, "/secret")).status).toBe(401);
    expect(await asRoot(old, "get", "/secret")).toBe("x\n");
  });

  test("and not back when a user is removed at gateways while the keys are copied", async () => {
    const etcd = await etcdWithV2();
    for (const user of ["root:pw", "eve:e"]) await kvctl(etcd.clientUrl, "user", "add", user);
    await kvctl(etcd.clientUrl, "auth", "enable");
    await asRoot(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir, "--open-v3");
    const url = await inFrontOf(etcd, async () => {
      if ((await v3(etcd, "get", ".kvd/way-back")) !== "") await v3(etcd, "del", ".kvd/2/users/eve");
    });

    await expect(kvctl(await withV3Of(etcd, url), "-u", "root:pw", "gateway", "to-v2")).rejects.toThrow(
      "nothing was switched: v2 has other rights than gateways for user eve:",
    );
  });

  test("out of the reach of `backup`, which tells even a script", async () => {
    const etcd = await etcdWithV2();
    const backUp = (name: string): Promise<string> =>
      allOf(etcd.clientUrl, "backup", "--data-dir", etcd.dataDir, "--backup-dir", join(etcd.dataDir, name));
    await put(etcd.clientUrl, "/a", "1");
    expect(await backUp("before")).toBe("");

    await kvctl(etcd.clientUrl, "gateway", "to-v3");

    // etcd writes its database a moment later.
    let count = 0;
    const warning = await until("a warning", async () => (await backUp(`after-${++count}`)) || null);
    expect(warning).toMatch(/^Warning: {2}the keys of etcd's v3 API are not in it/);
  });

  test("not out of a v2 with users into a v3 without any", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/secret", "x");
    await kvctl(etcd.clientUrl, "user", "add", "root:pw");
    await kvctl(etcd.clientUrl, "auth", "enable");
    const move = ["-u", "root:pw", "gateway", "to-v3", "--data-dir", etcd.dataDir];

    for (const more of [[], ["--overwrite"]])
      await expect(kvctl(etcd.clientUrl, ...move, ...more)).rejects.toThrow(
        "nothing was copied: v2 asks for users, and etcd's v3 API does not",
      );
    expect(await v3(etcd, "get", "--from-key", "")).toBe("");

    for (const line of ["user add root:pw", "user grant-role root root", "auth enable"])
      await v3(etcd, ...line.split(" "));
    await kvctl(etcd.clientUrl, ...move);
    expect(await v3(etcd, "--user=root:pw", "get", "--print-value-only", "/secret")).toBe("x\n");
  });

  test("for good, but not while what no listing shows is in v2 alone", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/a", "/_hidden"]) await put(etcd.clientUrl, key, "1");
    await keys("PUT", etcd.clientUrl, "/bytes?value=%ff");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await put(etcd.clientUrl, "/late", "1");
    const ofDirectory = (way: string): Promise<string> =>
      kvctl(etcd.clientUrl, "gateway", way, "--no-gateway", "--data-dir", etcd.dataDir);

    await expect(ofDirectory("clear-v2")).rejects.toThrow(
      /v2 would lose \/late, .*; only v2 has the values of (\/_hidden, \/bytes|\/bytes, \/_hidden):/,
    );

    await ofDirectory("to-v3");
    expect(await ofDirectory("clear-v2")).toContain("removed the 4 keys");
  });

  test("out of the reach of `backup`, which tells that also when the log has lost its beginning", async () => {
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
    expect(await allOf(etcd.clientUrl, "backup", "--data-dir", etcd.dataDir, "--backup-dir", copy)).toMatch(
      /^Warning: {2}the keys of etcd's v3 API are not in it/,
    );
  });

  test("not from a data directory that stays behind the server", async () => {
    const [etcd, other] = [await etcdWithV2(), await etcdWithV2()];
    await put(etcd.clientUrl, "/a", "1");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", other.dataDir)).rejects.toThrow(
      "is it that of a stopped or removed member, or of another cluster?",
    );
  });

  test("nor from one that is ahead of it, as the directory from before a restore", async () => {
    const [etcd, former] = [await etcdWithV2(), await etcdWithV2()];
    await put(etcd.clientUrl, "/a", "new");
    for (let i = 0; i < 5; i++) await put(former.clientUrl, "/a", "old");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", former.dataDir)).rejects.toThrow(
      "is it one from before a restore, or of another cluster?",
    );
    expect(await v3(etcd, "get", "/a")).toBe("");
  });

  test("from another cluster only after those that gateways serve from v2, and not again over a removal", async () => {
    const [etcd, other] = [await etcdWithV2(), await etcdWithV2()];
    await put(etcd.clientUrl, "/own", "1");
    for (let i = 0; i < 5; i++) await put(other.clientUrl, "/other", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const fetchOthers = (): Promise<string> =>
      kvctl(etcd.clientUrl, "gateway", "to-v3", "--from", other.clientUrl);

    await expect(fetchOthers()).rejects.toThrow("to-v3 without --from comes first");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await fetchOthers();
    expect(await v3(etcd, "get", "--keys-only", "--prefix", "/")).toBe("/other\n\n/own\n\n");

    await v3(etcd, "del", "/other");
    await expect(fetchOthers()).rejects.toThrow("/other went since");
  });

  test.for([
    { words: ["put", "/own", "new"], refusal: "may have newer values of /own." },
    { words: ["del", "/own"], refusal: "/own went since." },
  ])("not once more when keys of another cluster have come between: $refusal", async ({ words, refusal }) => {
    const [etcd, other] = [await etcdWithV2(), await etcdWithV2()];
    await put(etcd.clientUrl, "/own", "old");
    await put(other.clientUrl, "/other", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await v3(etcd, ...words);
    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--from", other.clientUrl, "--overwrite");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3")).rejects.toThrow(refusal);
  });

  test.for(["a listing", "its files"])(
    "for good by what v2 held, and not by its index: %s",
    async (source) => {
      const etcd = await etcdWithV2();
      const more = source === "a listing" ? [] : ["--data-dir", etcd.dataDir];
      const clear = (): Promise<string> =>
        kvctl(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway", ...more);
      for (const key of ["/changed", "/gone"]) await put(etcd.clientUrl, key, "old");
      await kvctl(etcd.clientUrl, "gateway", "to-v3");
      await v3(etcd, "put", "/changed", "new");
      await v3(etcd, "del", "/gone");
      // As if the index had gone back, and come as far again by a heartbeat.
      const { modifiedIndex } = await put(etcd.clientUrl, "/forgotten", "1");
      await v3(etcd, "put", ".kvd/v2-index", String(modifiedIndex));

      await expect(clear()).rejects.toThrow("v2 would lose /forgotten, written there since the move");

      await keys("DELETE", etcd.clientUrl, "/forgotten");
      await v3(etcd, "put", ".kvd/v2-index", "1000");
      expect(await clear()).toContain("removed the 2 keys");
    },
  );

  test.for(["came from another cluster", "was restored"])(
    "not for good over newer keys of v2 whose indexes are low as v3 %s",
    async (past) => {
      const [etcd, other] = [await etcdWithV2(), await etcdWithV2()];
      for (let i = 0; i < 5; i++) await put(other.clientUrl, "/other", "1");
      await kvctl(etcd.clientUrl, "gateway", "to-v3", "--from", other.clientUrl);
      if (past === "was restored") await v3(etcd, "put", ".kvd/v2-index", "1000");
      await put(etcd.clientUrl, "/forgotten", "1");

      await expect(kvctl(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway")).rejects.toThrow(
        "v2 would lose /forgotten,",
      );
    },
  );

  test("whatever etcd makes of updates of directories, which 3.5 refuses", async () => {
    const etcd = await etcdWithV2();
    const old = etcd.clientUrl;
    const move = (way: string): Promise<string> => kvctl(old, "gateway", way, "--data-dir", etcd.dataDir);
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

  test("and back with a word on backups, and what a snapshot has left can be served", async () => {
    const etcd = await etcdWithV2();
    const move = (way: string): Promise<string> => allOf(etcd.clientUrl, "gateway", way, "--prefix=/p");
    await put(etcd.clientUrl, "/a", "1");
    const gateway = await used(await TestGateway.at([etcd.clientUrl], ["--gateway-prefix=/p"])).start();
    await move("to-v3");
    expect(await move("to-v2")).toContain("back up with kvctl backup again");
    await keys("DELETE", etcd.clientUrl, "/a"); // a restore leaves v2 without keys

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--prefix=/p")).rejects.toThrow(
      "If etcd was restored from a snapshot, 'etcdctl del /p.kvd/serves'",
    );

    await v3(etcd, "del", "/p.kvd/serves");
    expect((await until("the key of v3", () => get(gateway.clientUrl, "/a"))).value).toBe("1");
  });

  test("and back by a listing, and a hidden key that is newer in v2 stays", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/_hidden", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir);
    await put(etcd.clientUrl, "/_hidden", "2");

    await kvctl(etcd.clientUrl, "gateway", "to-v2");

    expect((await get(etcd.clientUrl, "/_hidden")).value).toBe("2");
  });

  test("without users that a move which was cut off has left, and v2 has lost since", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "user", "add", "root:pw");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    for (const key of [".kvd/2/users/eve", "/of-others"]) await v3(etcd, "put", key, "{}");

    await kvctl(etcd.clientUrl, "gateway", "to-v3", "--data-dir", etcd.dataDir);

    expect(await v3(etcd, "get", "--keys-only", "--prefix", ".kvd/2/users/")).toBe(".kvd/2/users/root\n\n");
    expect(await v3(etcd, "get", "--print-value-only", "/of-others")).toBe("{}\n");
  });

  test("and back over what was still written to v2 only on demand, and it is named before it goes", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    for (const key of ["/a", "/late"]) await put(etcd.clientUrl, key, "2");

    for (const more of [[], ["--data-dir", etcd.dataDir]])
      await expect(kvctl(etcd.clientUrl, "gateway", "to-v2", ...more)).rejects.toThrow(
        "nothing was copied: v2 would lose /late, /a, written there since the move",
      );
    expect((await get(etcd.clientUrl, "/a")).value).toBe("2");
    expect(await allOf(etcd.clientUrl, "gateway", "to-v2", "--overwrite")).toMatch(
      /^Warning: {2}v2 loses \/a, \/late: /,
    );
  });

  test("and not back from a v3 whose copies somebody has cleared away", async () => {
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

  test("and back without half of the keys, and without any number that have a TTL", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/a", "/gone/b"]) await put(etcd.clientUrl, key, "1");
    for (const key of ["/gone/c", "/gone/d"]) await keys("PUT", etcd.clientUrl, `${key}?value=1&ttl=600`);
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await v3(etcd, "del", "--prefix", "/gone/");

    await kvctl(etcd.clientUrl, "gateway", "to-v2");

    expect(await kvctl(etcd.clientUrl, "ls", "/gone")).toBe("");
  });

  test("and back, and what was removed from v2 itself is named when it comes again", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/kept", "/revoked"]) await put(etcd.clientUrl, key, "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await v3(etcd, "put", "/new", "1");
    await keys("DELETE", etcd.clientUrl, "/revoked");

    expect(await allOf(etcd.clientUrl, "gateway", "to-v2")).toMatch(/^Warning: {2}v2 gets \/revoked: /);
  });

  test("not again from a v2 that was cleared, and where a forgotten program has written since", async () => {
    const etcd = await etcdWithV2();
    for (const key of ["/a", "/b", "/heartbeat"]) await put(etcd.clientUrl, key, "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await kvctl(etcd.clientUrl, "gateway", "clear-v2", "--no-gateway");
    await put(etcd.clientUrl, "/heartbeat", "2");

    await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--delete")).rejects.toThrow(
      "nothing was copied: v3 would lose most of its keys (/a, /b), which v2 does not have",
    );
  });

  test("and back at the second try, which tells the copies of the first from the work of others", async () => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await v3(etcd, "put", "/a", "1");
    const url = await withV3Of(etcd, await inFrontOf(etcd, () => endHold(etcd)));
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
    "not again over what was removed since, when etcd %s the switch",
    async (past) => {
      const etcd = await etcdWithV2();
      for (const key of ["/jobs/done", "/jobs/open", "/_hidden"]) await put(etcd.clientUrl, key, "1");
      await kvctl(etcd.clientUrl, "gateway", "to-v3");
      await v3(etcd, "del", "/jobs/done");
      if (past === "has compacted") await compact(etcd);
      const again = ["gateway", "to-v3", "--data-dir", etcd.dataDir];

      await expect(kvctl(etcd.clientUrl, ...again)).rejects.toThrow(
        `gateways serve v3 already, and /jobs/done ${past === "remembers" ? "went" : "may have gone"} since`,
      );

      expect(await v3(etcd, "get", "/jobs/done")).toBe("");
      await kvctl(etcd.clientUrl, ...again, "--overwrite");
      expect(await v3(etcd, "get", "--print-value-only", "/jobs/done")).toBe("1\n");
    },
  );

  test("again with what was written to v2 after a rehearsal, also where a TTL has ended in v3", async () => {
    const etcd = await etcdWithV2();
    await keys("PUT", etcd.clientUrl, "/alive?value=1&ttl=3");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    await until("the end in v3", async () => ((await v3(etcd, "get", "/alive")) === "" ? true : null));
    for (const key of ["/alive", "/new"]) await put(etcd.clientUrl, key, "2");
    await compact(etcd);

    await kvctl(etcd.clientUrl, "gateway", "to-v3");

    expect(await v3(etcd, "get", "--print-value-only", "--prefix", "/")).toBe("2\n2\n");
  });

  test("not again from a v2 that was cleared: keys and authentication stay", async () => {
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
      await expect(kvctl(old, ...move, ...more)).rejects.toThrow("gateways ask for users, and v2 does not");

    const gateway = await newGateway(etcd);
    expect((await keys("GET", gateway.clientUrl, "/secret")).status).toBe(401);
    expect(await kvctl(gateway.clientUrl, "-u", "root:pw", "get", "/secret")).toBe("x\n");
  });
});

describe.skipIf(!hasEtcd)("keys move", () => {
  test.for([
    { when: "before the rest is copied", endedAt: 4 },
    { when: "before the switch", endedAt: 5 },
  ])("also when the hold ends $when, with what clients have changed then", async ({ endedAt }) => {
    const etcd = await etcdWithV2();
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const gateway = await newGateway(etcd);
    let readCount = 0;
    const url = await inFrontOf(etcd, async () => {
      // The index and the tree are read for the first copy, and again under the hold; then the index once more.
      if (++readCount === 3) await put(etcd.clientUrl, "/between", "1");
      if (readCount !== endedAt) return;
      await endHold(etcd);
      await put(gateway.clientUrl, "/late", "1");
      if (readCount === 5) await keys("DELETE", gateway.clientUrl, "/between");
    });

    await kvctl(await withV3Of(etcd, url), "gateway", "to-v3");

    expect(await v3(etcd, "get", "--print-value-only", "/late")).toBe("1\n");
    expect(await exported(gateway.clientUrl)).toBe(await exported(etcd.clientUrl));
  });

  test("not when no hold lasts, which is not blamed on others", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v2");
    const url = await inFrontOf(etcd, () => endHold(etcd));

    await expect(kvctl(await withV3Of(etcd, url), "gateway", "to-v3")).rejects.toThrow(
      "nothing was switched: etcd's disk, or this command, has stood still for seconds",
    );

    expect(await v3(etcd, "get", "/a")).toBe("");
  });

  test("and back, also when the hold ends, with what clients have changed then", async () => {
    const etcd = await etcdWithV2();
    await put(etcd.clientUrl, "/a", "1");
    await kvctl(etcd.clientUrl, "gateway", "to-v3");
    const gateway = await newGateway(etcd);
    let hasEnded = false;
    const url = await inFrontOf(etcd, async () => {
      if (hasEnded || !(await endHold(etcd))) return;
      hasEnded = true;
      await put(gateway.clientUrl, "/late", "1");
    });

    await kvctl(await withV3Of(etcd, url), "gateway", "to-v2");

    expect((await get(etcd.clientUrl, "/late")).value).toBe("1");
  });
});

test.skipIf(!hasEtcd)("a move that fills etcd says what that means for others, and v2 goes on", async () => {
  const etcd = await etcdWithV2(["--quota-backend-bytes=400000"]);
  for (let i = 0; i < 10; i++) await put(etcd.clientUrl, `/large/${i}`, "x".repeat(200_000));

  await expect(kvctl(etcd.clientUrl, "gateway", "to-v3", "--no-gateway")).rejects.toThrow(
    "etcd is full, and refuses the writes of all v3 software",
  );

  expect((await put(etcd.clientUrl, "/after", "1")).value).toBe("1");
});
