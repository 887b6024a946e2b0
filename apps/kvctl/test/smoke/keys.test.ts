// Runs the built kvctl against the built kvd.

import { once } from "node:events";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { expect, test } from "vitest";
import { start } from "../harness/kvctl-process.ts";
import { replayer } from "../harness/replayer.ts";
import { KVD } from "../harness/servers-under-test.ts";

test("sets, gets, lists and removes a key", async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), "kvctl-smoke-"));
  const { members } = await replayer.startCluster(process.execPath, { size: 1 }, directory.path, [KVD]);
  const kvctl = async (...args: readonly string[]) => {
    const child = start(
      "--endpoints",
      members[0]?.client ?? "",
      "--timeout",
      "30s",
      "--total-timeout",
      "0",
      ...args,
    );
    const [status] = await once(child, "close");
    return { status, stdout: child.text.stdout };
  };

  try {
    expect(await kvctl("set", "/app/color", "blue")).toStrictEqual({ status: 0, stdout: "blue\n" });
    expect(await kvctl("get", "/app/color")).toStrictEqual({ status: 0, stdout: "blue\n" });
    expect(await kvctl("ls", "/app")).toStrictEqual({ status: 0, stdout: "/app/color\n" });
    expect(await kvctl("rm", "/app/color")).toMatchObject({ status: 0 });
    expect(await kvctl("get", "/app/color")).toStrictEqual({ status: 4, stdout: "" });
  } finally {
    await replayer.stopCluster(members);
  }
});
