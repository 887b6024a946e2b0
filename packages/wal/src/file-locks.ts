// Takes advisory locks on open files. Node.js has no API for this, so a child process locks descriptors that
// it inherits. The locks belong to the open file description: they outlive the child, and the kernel releases
// them when the last descriptor closes, even after a crash.
//
// etcd 2.x uses flock(2) and etcd 3 uses fcntl(2), and the two do not conflict with each other. perl, which
// Debian-based systems always have, takes both. The fallback, flock(1) from util-linux or busybox, takes only
// the first.

import { spawn } from "node:child_process";
import { hasCode } from "./system-error.ts";

/**
 * The result of locking. `busy` means another process holds a lock. `partly` means only etcd 2.x is excluded.
 */
export type LockOutcome =
  | { readonly kind: "held" }
  | { readonly kind: "busy" }
  | { readonly kind: "partly" | "none"; readonly reason: string };

/** The exit status and stderr output of a child process. */
interface ChildExit {
  readonly status: number | null;
  readonly stderr: string;
}

/** The lock calls do not block, so only an unresponsive file server can reach this timeout. */
const TIMEOUT_MS = 10_000;
const BUSY_STATUS = 1;
const PARTLY_STATUS = 2;
const SHARED_STATUS = 4;

/**
 * On SMB, locks are mandatory and block I/O through every other descriptor. See "CIFS details" in flock(2).
 */
export const MANDATORY_LOCKS =
  "locks are mandatory on this file system, as on SMB, so other machines cannot be excluded";

// Constants: 6 is LOCK_EX|LOCK_NB, 8 is LOCK_UN, 37 is F_OFD_SETLK (a write lock on the whole file), 11 is
// EAGAIN and 13 is EACCES. Directories cannot be locked with fcntl. If our own flock blocks our fcntl lock, a
// file server implements both as one lock.
const PERL = `
  sub end { print STDERR $_[1]; exit $_[0] }
  my $partly = "";
  for my $fd (@ARGV) {
    open(my $file, "+<&=", $fd) or end(3, $!);
    flock($file, 6) or end($! == 11 ? 1 : 3, $!);
    next if -d $file;
    my $whole = pack("s s x4 q q i x4", 1, 0, 0, 0, 0);
    next if fcntl($file, 37, $whole);
    if ($! == 11 || $! == 13) {
      flock($file, 8);
      end(fcntl($file, 37, $whole) ? 4 : 1, "");
    }
    $partly = $!;
  }
  end(2, $partly) if $partly;`;

// Only a lock conflict exits with status 1 and no output.
const SHELL = `for fd; do flock -xn "$fd" || exit; done`;

/** Locks open files exclusively, without blocking. */
export async function lockOpenFiles(fds: readonly number[]): Promise<LockOutcome> {
  // The child inherits the files as descriptors 3, 4 and so on.
  const numbers = fds.map((_, i) => String(i + 3));
  const perl = await run("perl", ["-e", PERL, ...numbers], fds);
  if (perl?.status === 0) return { kind: "held" };
  if (perl?.status === BUSY_STATUS) return { kind: "busy" };
  if (perl?.status === SHARED_STATUS) return { kind: "none", reason: MANDATORY_LOCKS };
  if (perl?.status === PARTLY_STATUS) return { kind: "partly", reason: perl.stderr };

  const shell = await run("sh", ["-c", SHELL, "sh", ...numbers], fds);
  if (shell?.status === 0) return { kind: "partly", reason: "perl is not installed" };
  if (shell?.status === BUSY_STATUS && shell.stderr === "") return { kind: "busy" };
  return { kind: "none", reason: shell?.stderr || perl?.stderr || "neither flock nor perl is installed" };
}

/** Runs `program` with `fds` inherited. Resolves to null if it is missing or not executable. */
function run(program: string, args: readonly string[], fds: readonly number[]): Promise<ChildExit | null> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, {
      stdio: ["ignore", "ignore", "pipe", ...fds],
      timeout: TIMEOUT_MS,
      killSignal: "SIGKILL",
      env: { ...process.env, LC_ALL: "C" },
    });
    let stderr = "";
    child.stderr?.setEncoding("utf8").on("data", (text: string) => (stderr += text));
    child.on("error", (error) => {
      if (hasCode(error, "ENOENT") || hasCode(error, "EACCES")) resolve(null);
      else reject(error);
    });
    child.on("close", (status) => resolve({ status, stderr: stderr.trim() }));
  });
}
