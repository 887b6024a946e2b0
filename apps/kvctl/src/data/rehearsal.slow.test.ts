import { createHash } from "node:crypto";
import { readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { budgetBytes } from "@kv/server/internal/memory";
import { afterEach, expect, test, vi } from "vitest";
import { unpackRecording } from "../../../../testing/support/etcd3-recordings.mjs";
import { kvctl, temporaryDirectory, traceOf } from "../../test/support/data.ts";
import { takeoverLines, takeoverReportOf } from "./rehearsal.ts";

vi.mock("@kv/server/internal/memory", { spy: true });
afterEach(() => void vi.mocked(budgetBytes).mockReset());

const inspect = async (...paths: string[]) =>
  JSON.parse((await kvctl("-o", "json", "data", "inspect", ...paths)).stdout);

test.each([1e9, 1_000])(
  "rehearses a directory and a snapshot with a budget of %i bytes",
  async (sizeBytes) => {
    vi.mocked(budgetBytes).mockReturnValue(sizeBytes);
    using directory = temporaryDirectory("v3423-mixed-v3");
    const [path, file] = [join(directory.path, "data"), join(directory.path, "snapshot.db")];
    const database = readFileSync(join(path, "member/snap/db"));
    writeFileSync(file, Buffer.concat([database, createHash("sha256").update(database).digest()]));
    const before = traceOf(path);

    const { directories, takeover } = await inspect(path, file);

    const data = { keyCount: 10, revision: 11, heapMiB: 64 };
    expect(directories).toMatchObject([
      { status: "good", takeover: { data: { ...data, v2KeyCount: 11 }, obstacles: [] } },
      { status: "good", takeover: { data, obstacles: [] } },
    ]);
    expect("keys" in directories[1]).toBe(sizeBytes === 1e9);
    expect(takeover).toMatchObject({ outcome: "possible", hint: expect.stringMatching(/v2=true.*v2=false/) });
    expect((await kvctl("data", "inspect", file)).stdout).toContain(
      "cannot show whether etcd also has v2 keys",
    );
    for (const source of [path, file])
      expect((await kvctl("data", "inspect", source)).stdout).toMatch(
        /v3 keys: 10 .*-space-size=64.*takeover +possible.*verdict +good\n$/s,
      );
    expect(traceOf(path)).toEqual(before);
  },
);

test("names the memory with which many leases fit", () => {
  const counts = { revision: 1, keyCount: 0, v2KeyCount: 0, userCount: 0, roleCount: 0 };
  const survey = { ...counts, leaseCount: 100_000, neededBytes: 4e7, isAuthEnabled: false, obstacles: [] };

  expect(takeoverLines(takeoverReportOf(survey, false), undefined).join("\n")).toMatch(
    /-space-size=584\)\n +the leases need that much/,
  );
});

test("restores a snapshot of etcd at level 3, which the setting 2 also means", async () => {
  using directory = temporaryDirectory("v3423-mixed-v3");
  const file = join(directory.path, "snapshot.db");
  const database = readFileSync(join(directory.path, "data/member/snap/db"));
  writeFileSync(file, Buffer.concat([database, createHash("sha256").update(database).digest()]));
  const cluster = "--initial-cluster=a=http://a:2380,b=http://b:2380,c=http://c:2380";
  const restore = (name: string, ...flags: string[]) =>
    kvctl(
      "-o",
      "json",
      "restore",
      file,
      "--data-dir",
      join(directory.path, name),
      `--name=${name}`,
      cluster,
      ...flags,
    );

  expect((await restore("a", "--level=0")).stderr).toContain("requires level 3");
  const results = [await restore("a"), await restore("b"), await restore("c", "--level=2")];

  const [a, b, c] = results.map(({ stdout }) => JSON.parse(stdout));
  expect([a.level, b.level, c.level]).toEqual([3, 3, 3]);
  expect([b.clusterId === a.clusterId, c.clusterId === a.clusterId]).toEqual([true, true]);
});

test("does not decide for members of different clusters, and reports kvd's error as an obstacle", async () => {
  using first = temporaryDirectory("v3423-mixed-v3");
  using second = temporaryDirectory("v3423-v2only");
  const path = join(first.path, "data");
  expect((await inspect(path, join(second.path, "data"))).takeover.outcome).toBe("undecided");

  writeFileSync(join(path, "member/snap/db"), "no database");
  expect((await kvctl("data", "inspect", path)).stdout).toMatch(
    /obstacle +the database is corrupt.*\n +start etcd.*\ntakeover +not possible/,
  );
});

test("names the member whose value differs", async () => {
  using directory = temporaryDirectory();
  const paths = unpackRecording("etcdutl-etcd-three", directory.path);
  const file = join(paths[1], "member/snap/db");
  writeFileSync(file, readFileSync(file, "latin1").replaceAll("*\u00017", "*\u00018"), "latin1");

  expect((await kvctl("data", "inspect", ...paths)).stdout).toMatch(
    /different data\n.*replace b\nsame v2 keys/,
  );
});

test("rehearses a large directory only with --takeover", async () => {
  using directory = temporaryDirectory("v3423-mixed-v3");
  const path = join(directory.path, "data");
  truncateSync(join(path, "member/snap/db"), 2 ** 27);

  expect((await inspect(path)).takeover).toMatchObject({ outcome: "undecided", hint: "add --takeover" });
  expect((await inspect("--takeover", path)).takeover.outcome).toBe("possible");
});
