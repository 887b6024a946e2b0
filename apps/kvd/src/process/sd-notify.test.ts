// A service manager that cannot be told of something is no reason to end.

import { chmod, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { recordingLogger } from "./recording-logger.test.support.ts";
import { ServiceManager } from "./service-manager.ts";

/** A busy machine may start a program late. */
const PATIENCE = { timeout: 15_000 };

const PATH = process.env["PATH"] ?? "";
let programs = "";

beforeEach(async () => {
  programs = await mkdtemp(join(tmpdir(), "kvd-service-manager-"));
  process.env["PATH"] = programs;
});

afterEach(async () => {
  process.env["PATH"] = PATH;
  await rm(programs, { recursive: true });
});

/** One that is told over `systemd-notify`, with the lines of the log and what is to be done later. */
function managerWithClock() {
  const lines: string[] = [];
  const later: (() => void)[] = [];
  const clock = {
    after: (_delayMs: number, callback: () => void) => {
      later.push(callback);
      return () => undefined;
    },
  };
  const deps = { logger: recordingLogger(lines), clock, unit: () => "etcd.service" };
  const manager = new ServiceManager({ NOTIFY_SOCKET: "/run/notify" }, deps);
  return { manager, lines, later };
}

test("a program for which Node.js throws, as without memory for another process, ends nobody", async () => {
  await symlink("systemd-notify", join(programs, "systemd-notify")); // leads to itself
  const { manager, lines, later } = managerWithClock();

  manager.ready();
  later.shift()?.();
  manager.stopping();

  expect(lines).toStrictEqual([expect.stringMatching(/^E failed to notify systemd for readiness: /)]);
});

test("readiness is told again when it was not heard the first time", async () => {
  const messages = join(programs, "messages");
  await writeFile(join(programs, "systemd-notify"), `#!/bin/sh\necho "$*" >>'${messages}'\nexit 1\n`);
  await chmod(join(programs, "systemd-notify"), 0o755);
  const { manager, lines, later } = managerWithClock();

  manager.ready();
  await vi.waitFor(() => expect(lines).toHaveLength(1), PATIENCE);
  later.shift()?.();

  const isTwice = async (): Promise<void> =>
    expect(await readFile(messages, "utf8")).toBe("--ready\n--ready\n");
  await vi.waitFor(isTwice, PATIENCE);
  expect(lines).toHaveLength(1);
});

test.each([
  ["activating", [expect.stringMatching(/^W .* etcd\.service needs NotifyAccess=all/)]],
  ["active", []],
])("a unit that is %s although readiness was told three times more", async (state, told) => {
  await symlink("/bin/true", join(programs, "systemd-notify"));
  const looked = join(programs, "looked");
  const script = `#!/bin/sh\necho ActiveState=${state}\n: >'${looked}'\n`;
  await writeFile(join(programs, "systemctl"), script, { mode: 0o755 });
  const { manager, lines, later } = managerWithClock();

  manager.ready();
  while (later.length > 0) later.shift()?.();

  await vi.waitFor(() => readFile(looked), PATIENCE);
  await vi.waitFor(() => expect(lines).toStrictEqual(told), PATIENCE);
});
