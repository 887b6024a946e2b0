import { chmodSync, mkdtempSync, rmdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { KvdError } from "./errors.ts";
import { isForeseen, reasonOf } from "./reasons.ts";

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

/** As other packages of the project make them. */
function codedError(code: string, message: string, cause?: unknown): Error {
  return Object.assign(new Error(message, { cause }), { code });
}

test("the whole chain is told, and what helps", () => {
  const log = codedError("E_FAILED", "the log can no longer be written", diskFull);

  expect(reasonOf(codedError("E_FATAL", "the node has failed", log))).toBe(
    "the node has failed: the log can no longer be written: write: no space left on device (free some space, up to 130 MB and the size of a snapshot, or inodes where `df -i` shows none, and start again: what was acknowledged is safe)",
  );
});

test("what an outer error says already is not repeated", () => {
  const cause = systemError("EADDRINUSE", -98, "listen");

  expect(reasonOf(new KvdError("E_LISTEN", "listen tcp :1: bind: address already in use", { cause }))).toBe(
    "listen tcp :1: bind: address already in use (another program listens there, which `ss -ltnp` names, or another URL of the same flag covers it, as [::] does 0.0.0.0)",
  );
});

test("a port that needs rights is no file that belongs to somebody", () => {
  expect(reasonOf(systemError("EACCES", -13, "listen"))).toContain("ports below 1024 need root");
});

test("a lock that the unit keeps from being taken", () => {
  const cause = systemError("EAFNOSUPPORT", -97, "listen");

  expect(reasonOf(codedError("E_IO", "the lock cannot be taken", cause))).toContain("AF_UNIX");
});

test("a directory that the unit keeps from being written", () => {
  expect(reasonOf(systemError("EROFS", -30, "mkdir", "/srv/kvd"))).toContain("ReadWritePaths=");
});

test("a file that may not be read: by whom, and whose it is", () => {
  const path = join("/proc/1", "no", "such", "file");

  expect(reasonOf(systemError("EACCES", -13, "open", path))).toMatch(
    /^open \/proc\/1\/no\/such\/file: permission denied \(.*this process runs as user \d+/,
  );
});

test("a file below a directory that the unit hides", () => {
  const home = mkdtempSync(join(tmpdir(), "kvd-reasons-"));
  chmodSync(home, 0); // as systemd puts it in the place of /home
  try {
    const reason = reasonOf(systemError("EACCES", -13, "open", join(home, "ann", "ca.crt")));

    expect(reason).toContain(`${home} is closed to everybody, as units with ProtectHome= `);
  } finally {
    rmdirSync(home);
  }
});

test.each(["E_CRC", "E_DAMAGED", "E_COMMIT"])(
  "who reads of damage (%s) learns of the command that looks into it",
  (code) => {
    const start = new Error("read wal error (…) and cannot be repaired", { cause: codedError(code, "…") });

    expect(reasonOf(start)).toMatch(
      / \(`kvctl data inspect` with the data directory tells what is lost; .* empty its directory, and that of --wal-dir, .*\)$/,
    );
  },
);

test.each(["E_GAP", "E_NO_SEGMENT"])(
  "a log without what comes before it (%s) may only lack the disk with the snapshots",
  (code) => {
    const start = new Error("read wal error (…) and cannot be repaired", { cause: codedError(code, "…") });

    expect(reasonOf(start)).toMatch(/ \(is the disk of --data-dir mounted\? .*`kvctl data inspect`/);
  },
);

test("a log that is not there may be where nobody looks", () => {
  const start = new Error("read wal error (…) and cannot be repaired", {
    cause: codedError("E_LOG_LOST", "…"),
  });

  expect(reasonOf(start)).toContain("was --wal-dir forgotten, or is its disk not mounted?");
});

test("a copy whose files are not of one moment is not called lost", () => {
  const start = new Error("read wal error (…)", { cause: codedError("E_NO_SNAPSHOT", "…") });

  expect(reasonOf(start)).toContain("`kvctl backup` makes a copy of it that can be restored");
  // Below a disk that is not mounted lies the log of before.
  expect(reasonOf(start)).toContain("Is the disk of --wal-dir mounted?");
});

test("an etcd 3 that was killed between a snapshot and its record can put that right", () => {
  expect(reasonOf(codedError("E_NO_SNAPSHOT", "…"))).toContain(
    "etcd 3 that was killed: start that once more",
  );
});

test("anything can be thrown", () => {
  const loop = new Error("a");
  loop.cause = loop;

  expect(reasonOf(loop)).toBe("a");
  expect(reasonOf(undefined)).toBe("undefined");
  expect(reasonOf("text")).toBe("text");
  expect(reasonOf(new AggregateError([diskFull], "all failed"))).toContain("no space left on device");
});

test("only bugs need their stack", () => {
  expect(isForeseen(new TypeError("x is not a function"))).toBe(false);
  expect(isForeseen(undefined)).toBe(false);
  expect(isForeseen(new Error("wrapped", { cause: diskFull }))).toBe(true);
  expect(isForeseen(codedError("E_CRC", "crc mismatch"))).toBe(true);
});
