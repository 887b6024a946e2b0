import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { detectDataDir, migrateDataDir, pathsOf, checkWalPresent } from "./data-dir.ts";
import { unpackFixture } from "../test/support/disk-fixtures.ts";
import { nodeFileSystem } from "./file-system.ts";
import { Wal } from "./wal.ts";

let dataDir = "";

beforeEach(() => {
  dataDir = fs.mkdtempSync(path.join(os.tmpdir(), "kv-data-"));
});

afterEach(() => fs.rmSync(dataDir, { recursive: true }));

/** Creates empty files and their parents. A name that ends in / creates a directory. */
function lay(...names: readonly string[]): void {
  for (const name of names) {
    const file = path.join(dataDir, name);
    fs.mkdirSync(name.endsWith("/") ? file : path.dirname(file), { recursive: true });
    if (!name.endsWith("/")) fs.writeFileSync(file, "");
  }
}

describe("a data directory", () => {
  test.each([
    { holds: ["stray"], kind: "empty" },
    { holds: ["member/"], kind: "member" },
    { holds: ["member/wal/0.wal", "wal/0.wal", "snap/"], kind: "member" },
    { holds: ["proxy/cluster"], kind: "proxy" },
    { holds: ["wal/0.wal", "snap/"], kind: "member-2.0.0" },
    { holds: ["wal/0.wal", "member/snap/"], kind: "member-2.0.0" },
    { holds: ["wal/", "snap/"], kind: "empty" },
    { holds: ["snapshot/", "conf"], kind: "empty" },
  ] as const)("with $holds is $kind", async ({ holds, kind }) => {
    lay(...holds);
    expect(await detectDataDir(dataDir, nodeFileSystem)).toBe(kind);
  });

  test.each([[["member/", "proxy/"]], [["snapshot/", "conf", "log"]]])(
    "with %j is rejected",
    async (holds) => {
      lay(...holds);
      await expect(detectDataDir(dataDir, nodeFileSystem)).rejects.toMatchObject({ code: "E_LAYOUT" });
    },
  );

  test("is rejected if the path is its member subdirectory", async () => {
    lay("member/wal/0.wal", "member/snap/");
    const inside = path.join(dataDir, "member");
    await expect(detectDataDir(inside, nodeFileSystem)).rejects.toMatchObject({
      code: "E_LAYOUT",
      message: expect.stringContaining(`use its parent, ${dataDir}`),
    });
  });

  test("may itself be named member", async () => {
    lay("member/member/wal/0.wal", "member/member/snap/");
    expect(await detectDataDir(path.join(dataDir, "member"), nodeFileSystem)).toBe("member");
  });

  test.each(["wal", "wal/a"])("is not mistaken for the 2.0.0 layout if --wal-dir is %s", async (place) => {
    lay(`${place}/0.wal`, "member/snap/");
    const walDir = path.join(dataDir, place);
    expect(await detectDataDir(dataDir, nodeFileSystem, { walDir })).toBe("member");
  });

  test("that is missing is empty", async () => {
    expect(await detectDataDir(path.join(dataDir, "none"), nodeFileSystem)).toBe("empty");
  });

  test("recorded from an etcd proxy is detected as a proxy", async () => {
    using unpacked = unpackFixture("v238-proxy-dir");

    expect(await detectDataDir(unpacked.dataDir, nodeFileSystem)).toBe("proxy");
    expect(fs.existsSync(pathsOf(unpacked.dataDir).proxyCluster)).toBe(true);
  });
});

describe("migrateDataDir", () => {
  test("migrates a directory recorded from etcd 2.0.0", async () => {
    using unpacked = unpackFixture("v200-snapshots");
    expect(await detectDataDir(unpacked.dataDir, nodeFileSystem)).toBe("member-2.0.0");

    await migrateDataDir(unpacked.dataDir, nodeFileSystem);

    expect(await detectDataDir(unpacked.dataDir, nodeFileSystem)).toBe("member");
    const paths = pathsOf(unpacked.dataDir);
    expect(fs.readdirSync(paths.snap).length).toBe(4);
    expect(await Wal.exists(paths.wal)).toBe(true);
    expect(fs.readdirSync(unpacked.dataDir)).toEqual(["member"]);
  });

  test.each(["member", "snap", "wal"])(
    "can be repeated after an interruption before creating %s",
    async (step) => {
      lay("wal/0.wal", "snap/1.snap");
      const interrupted = {
        ...nodeFileSystem,
        makeDirectory: (directory: string) =>
          step === "member"
            ? Promise.reject(new Error("power lost"))
            : nodeFileSystem.makeDirectory(directory),
        rename: (from: string, to: string) =>
          path.basename(from) === step
            ? Promise.reject(new Error("power lost"))
            : nodeFileSystem.rename(from, to),
      };
      await expect(migrateDataDir(dataDir, interrupted)).rejects.toMatchObject({ code: "E_IO" });

      expect(await detectDataDir(dataDir, nodeFileSystem)).toBe("member-2.0.0");
      await migrateDataDir(dataDir, nodeFileSystem);

      expect(await detectDataDir(dataDir, nodeFileSystem)).toBe("member");
      expect(fs.readdirSync(path.join(dataDir, "member")).toSorted()).toEqual(["snap", "wal"]);
    },
  );
});

describe("checkWalPresent", () => {
  test.each([
    [["member/snap/2-5.snap"]],
    [["member/snap/2-5.snap", "member/wal/"]],
    [["member/snap/2-5.snap", "member/wal/1.wal.broken"]],
  ])("rejects snapshots without a WAL: %j", async (holds) => {
    lay(...holds);
    await expect(checkWalPresent(pathsOf(dataDir), nodeFileSystem)).rejects.toMatchObject({
      code: "E_LOG_LOST",
    });
  });

  test.each([[["member/snap/"]], [["member/snap/db"]], [["member/snap/2-5.snap", "member/wal/1.wal"]], [[]]])(
    "accepts %j",
    async (holds) => {
      lay(...holds);
      await checkWalPresent(pathsOf(dataDir), nodeFileSystem);
    },
  );

  test("honors --wal-dir", async () => {
    lay("member/snap/2-5.snap", "elsewhere/1.wal");
    await checkWalPresent(pathsOf(dataDir, { walDir: path.join(dataDir, "elsewhere") }), nodeFileSystem);
    await expect(checkWalPresent(pathsOf(dataDir, { walDir: "" }), nodeFileSystem)).rejects.toMatchObject({
      code: "E_LOG_LOST",
    });
  });
});
