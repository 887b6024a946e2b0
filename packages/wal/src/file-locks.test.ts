// Tests file locking with different sets of helper programs installed.

import { spawnSync } from "node:child_process";
import * as fs from "node:fs";
import * as os from "node:os";
import * as path from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { lockOpenFiles } from "./file-locks.ts";
import { nodeFileSystem } from "./file-system.ts";
import { METADATA } from "../test/support/log.ts";
import { Wal } from "./wal.ts";

const PATH = process.env["PATH"] ?? "";
let directory = "";
let file = "";

/** Restricts PATH to the given programs. */
function installOnly(...programs: string[]): void {
  const bin = path.join(directory, "bin");
  fs.mkdirSync(bin);
  for (const program of programs) {
    const found = PATH.split(":").map((place) => path.join(place, program));
    fs.symlinkSync(
      found.find((name) => fs.existsSync(name))!,
      path.join(bin, program),
    );
  }
  process.env["PATH"] = bin;
}

function isLocked(): boolean {
  return spawnSync("flock", ["-xn", file, "true"], { env: { PATH } }).status === 1;
}

beforeEach(() => {
  directory = fs.mkdtempSync(path.join(os.tmpdir(), "kv-file-locks-"));
  file = path.join(directory, "file");
  fs.writeFileSync(file, "");
});

afterEach(() => {
  process.env["PATH"] = PATH;
  fs.rmSync(directory, { recursive: true });
});

describe.runIf(process.platform === "linux")("lockOpenFiles", () => {
  test.each([
    { programs: ["perl"], kind: "held" },
    { programs: ["sh", "flock"], kind: "partly" },
  ])("with $programs, excludes other descriptors until the file is closed", async (has) => {
    installOnly(...has.programs);
    const [one, other] = [fs.openSync(file, "r+"), fs.openSync(file, "r+")];

    expect(await lockOpenFiles([one])).toMatchObject({ kind: has.kind });
    expect(isLocked()).toBe(true);
    expect(await lockOpenFiles([other])).toEqual({ kind: "busy" });
    fs.closeSync(one);
    expect(isLocked()).toBe(false);
    expect(await lockOpenFiles([other])).toMatchObject({ kind: has.kind });
    fs.closeSync(other);
  });

  test("does not report a system error as a lock conflict", async () => {
    installOnly("sh", "flock");
    // An O_PATH descriptor cannot be locked.
    const O_PATH = 0o10000000;
    const fd = fs.openSync(file, O_PATH);

    expect(await lockOpenFiles([fd])).toMatchObject({
      kind: "none",
      reason: expect.stringMatching(/descriptor/),
    });
    fs.closeSync(fd);
  });

  test.each([{ programs: [] }, { programs: ["sh"] }])(
    "with only $programs, opens the WAL unlocked and warns",
    async ({ programs }) => {
      installOnly(...programs);
      const warnings: unknown[] = [];
      const logger = {
        warn: (_: string, fields?: Readonly<Record<string, unknown>>): void =>
          void warnings.push(fields?.["code"]),
      };

      const options = { fileSystem: nodeFileSystem, logger, metadata: METADATA };
      await (await Wal.create(path.join(directory, "wal"), options)).close();

      expect(warnings).toEqual(["dir-lock-unavailable", "wal-lock-unavailable"]);
      expect(fs.readdirSync(path.join(directory, "wal"))).toHaveLength(1);
    },
  );
});
