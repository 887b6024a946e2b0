import { chmodSync, mkdtempSync, rmdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { KvdError } from "../errors.ts";
import { isExpectedError, reasonOf } from "./format-error.ts";

function systemError(code: string, errno: number, syscall: string, path?: string): Error {
  const words = path === undefined ? "" : ` '${path}'`;
  return Object.assign(new Error(`${code}: libuv's text, ${syscall}${words}`), {
    code,
    errno,
    syscall,
    path,
  });
}
const diskFull = systemError("ENOSPC", -28, "write");

/** Creates an error with a code, like those of the other packages. */
function codedError(code: string, message: string, cause?: unknown): Error {
  return Object.assign(new Error(message, { cause }), { code });
}

test("prints the cause chain and a hint", () => {
  const log = codedError("E_FAILED", "the log can no longer be written", diskFull);

  expect(reasonOf(codedError("E_FATAL", "the node has failed", log))).toBe(
    "the node has failed: the log can no longer be written: write: no space left on device (free 130 MB plus the size of a snapshot, check inodes with `df -i`, and restart; no acknowledged write is lost)",
  );
});

test("does not repeat text from an outer error", () => {
  const cause = systemError("EADDRINUSE", -98, "listen");

  expect(reasonOf(new KvdError("E_LISTEN", "listen tcp :1: bind: address already in use", { cause }))).toBe(
    "listen tcp :1: bind: address already in use (find the other listener with `ss -ltnp`, or remove overlapping URLs such as [::] and 0.0.0.0)",
  );
});

test("attributes EACCES on listen to a privileged port, not to file ownership", () => {
  expect(reasonOf(systemError("EACCES", -13, "listen"))).toContain("ports below 1024 need root");
});

test("mentions AF_UNIX if the sandbox blocks the directory lock", () => {
  const cause = systemError("EAFNOSUPPORT", -97, "listen");

  expect(reasonOf(codedError("E_IO", "the lock cannot be taken", cause))).toContain("AF_UNIX");
});

test("mentions ReadWritePaths= for a read-only file system", () => {
  expect(reasonOf(systemError("EROFS", -30, "mkdir", "/srv/kvd"))).toContain("ReadWritePaths=");
});

test("names the process user for EACCES on a file", () => {
  const path = join("/proc/1", "no", "such", "file");

  expect(reasonOf(systemError("EACCES", -13, "open", path))).toMatch(
    /^open \/proc\/1\/no\/such\/file: permission denied \(.*this process runs as user \d+/,
  );
});

test("mentions ProtectHome= for a file under a directory with mode 000", () => {
  const home = mkdtempSync(join(tmpdir(), "kvd-reasons-"));
  chmodSync(home, 0); // like systemd's replacement for /home
  try {
    const reason = reasonOf(systemError("EACCES", -13, "open", join(home, "ann", "ca.crt")));

    expect(reason).toContain(`${home} has mode 000, as /home and /root do under ProtectHome=`);
  } finally {
    rmdirSync(home);
  }
});

test.each(["E_CRC", "E_DAMAGED", "E_COMMIT"])("suggests kvctl data inspect for corruption (%s)", (code) => {
  const start = new Error("read wal error (…) and cannot be repaired", { cause: codedError(code, "…") });

  expect(reasonOf(start)).toMatch(/ \(run `kvctl data inspect` .* replace this member\)$/);
});

test.each(["E_GAP", "E_NO_SEGMENT"])(
  "suggests an unmounted data directory if the start of the WAL is missing (%s)",
  (code) => {
    const start = new Error("read wal error (…) and cannot be repaired", { cause: codedError(code, "…") });

    expect(reasonOf(start)).toMatch(/ \(check that --data-dir is mounted; .*`kvctl data inspect`/);
  },
);

test("suggests checking --wal-dir if the WAL is missing", () => {
  const start = new Error("read wal error (…) and cannot be repaired", {
    cause: codedError("E_LOG_LOST", "…"),
  });

  expect(reasonOf(start)).toContain("check that --wal-dir is set and mounted");
});

test("suggests kvctl backup for an inconsistent copy", () => {
  const start = new Error("read wal error (…)", { cause: codedError("E_NO_SNAPSHOT", "…") });

  expect(reasonOf(start)).toContain("restore it with `kvctl backup`");
  // An unmounted disk exposes an older WAL under the mount point.
  expect(reasonOf(start)).toContain("check that --wal-dir is mounted");
});

test("suggests restarting an etcd 3 that was killed between a snapshot and its WAL record", () => {
  expect(reasonOf(codedError("E_NO_SNAPSHOT", "…"))).toContain("If etcd 3 was killed, start it again");
});

test("formats any thrown value", () => {
  const loop = new Error("a");
  loop.cause = loop;

  expect(reasonOf(loop)).toBe("a");
  expect(reasonOf(undefined)).toBe("undefined");
  expect(reasonOf("text")).toBe("text");
  expect(reasonOf(new AggregateError([diskFull], "all failed"))).toContain("no space left on device");
});

test("treats system errors and coded errors as expected, and others as bugs", () => {
  expect(isExpectedError(new TypeError("x is not a function"))).toBe(false);
  expect(isExpectedError(undefined)).toBe(false);
  expect(isExpectedError(new Error("wrapped", { cause: diskFull }))).toBe(true);
  expect(isExpectedError(codedError("E_CRC", "crc mismatch"))).toBe(true);
});
