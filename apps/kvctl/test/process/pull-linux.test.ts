// Checks `pull` with features of Linux that Node.js cannot set up: POSIX ACLs and bind mounts.

import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { KVCTL } from "../../../../testing/harness/holders.ts";
import { put } from "../../../../testing/harness/keys.ts";
import { startSingle } from "../../../../testing/harness/member.ts";
import { isInstalled, outputOf } from "../../../../testing/harness/programs.ts";

test.runIf(isInstalled("setfacl"))("a replaced file keeps its ACL, and --mode sets the mask", async () => {
  await using member = await startSingle();
  const folder = mkdtempSync(join(tmpdir(), "kvctl-acl-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const pull = async (value: string, ...flags: string[]): Promise<void> => {
    for (const name of ["plain", "shared"]) await put(member.clientUrl, `/app/${name}`, value);
    await outputOf("env", [
      "PATH=/nonexistent",
      ...KVCTL,
      "--endpoints",
      member.clientUrl,
      "pull",
      "/app",
      "--to",
      folder,
      ...flags,
    ]);
  };
  const aclOf = async (name: string): Promise<string> =>
    (await outputOf("getfacl", ["-cnpE", join(folder, name)])).trim().replaceAll("\n", " ");
  await pull("1", "--mode=0640");
  await outputOf("setfacl", ["-m", "group::-,user:54321:rw", join(folder, "shared")]);
  await outputOf("setfacl", ["-dm", "user:54322:r", folder]);

  await pull("2");
  expect(readFileSync(join(folder, "shared"), "utf8")).toBe("2");
  expect(await aclOf("shared")).toBe("user::rw- user:54321:rw- group::--- mask::rw- other::---");
  expect(await aclOf("plain")).toBe("user::rw- group::r-- other::---");

  await pull("3", "--mode=0440");
  expect(await aclOf("shared")).toBe("user::r-- user:54321:rw- group::--- mask::r-- other::---");

  await outputOf("setfacl", ["-b", join(folder, "shared")]);
  await pull("4");
  expect(await aclOf("plain")).toBe("user::r-- group::r-- other::---");
});

const OWN_MOUNTS = ["--user", "--map-root-user", "--mount"];

test.runIf(isInstalled("unshare", [...OWN_MOUNTS, "true"]))(
  "a bind mount never has unchecked files",
  async () => {
    await using member = await startSingle();
    await put(member.clientUrl, "/app/a", "unchecked");
    const script = `
    cd "$0" && mkdir host volume && mount --bind host volume &&
    "$@" pull /app --to volume/conf --check-cmd 'grep -rl unchecked host >seen; cat "$KV_DIR/a" >>seen'`;

    await outputOf("unshare", [
      ...OWN_MOUNTS,
      "sh",
      "-c",
      script,
      member.dir,
      ...KVCTL,
      "--endpoints",
      member.clientUrl,
    ]);

    expect(readFileSync(join(member.dir, "seen"), "utf8")).toBe("unchecked");
  },
);
