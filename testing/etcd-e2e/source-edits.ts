// The changes that Debian's copy of etcd's tests needs before it is compiled. None of them weakens an assertion.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** Replaces text in one file, which must contain it exactly `count` times. */
export interface SourceEdit {
  readonly file: string;
  readonly text: string;
  readonly replacement: string;
  readonly count: number;
}

const CURL_SKIP = { text: 't.Skip("Debian-disabled: ', replacement: 't.Log("' };
const UNIX_PEERS = { text: 'BasePeerScheme = "unix"', replacement: 'BasePeerScheme = "http"' };

const BLOCKED_WAIT = { text: "After(100 * time.Millisecond)", replacement: "After(time.Second)", count: 2 };

const VERSION_EDITS = [
  { text: '"fmt"', replacement: '"cmp"\n\t"fmt"\n\t"os"', count: 1 },
  {
    text: "`, version.Version)",
    replacement: '`, cmp.Or(os.Getenv("SERVER_VERSION"), version.Version))',
    count: 1,
  },
];

/** The edits, with paths relative to etcd's `tests/e2e`. */
export const SOURCE_EDITS: readonly SourceEdit[] = [
  // Debian skips most tests. The first of these skips is in the function that runs every etcdctl test.
  { file: "ctl_v3_test.go", ...CURL_SKIP, count: 1 },
  { file: "v3_cipher_suite_test.go", ...CURL_SKIP, count: 1 },
  { file: "v3_curl_test.go", ...CURL_SKIP, count: 4 },
  // These tests use Unix sockets between peers only to avoid port conflicts, which the network namespace prevents.
  { file: "ctl_v3_test.go", ...UNIX_PEERS, count: 1 },
  { file: "etcd_mix_versions_test.go", ...UNIX_PEERS, count: 2 },
  // These tests interrupt a waiting etcdctl. If it has not yet learned that its key exists, the key blocks the next one.
  { file: "ctl_v3_elect_test.go", ...BLOCKED_WAIT },
  { file: "ctl_v3_lock_test.go", ...BLOCKED_WAIT },
  // These tests expect the server to have their own patch version, and kvd reports a later one.
  ...["metrics_test.go", "v3_cipher_suite_test.go"].flatMap((file) =>
    VERSION_EDITS.map((edit) => ({ file, ...edit })),
  ),
];

/** Applies the edits to the files in a folder. Throws if an edit matches more or less often than it states. */
export function applyEdits(folder: string, edits: readonly SourceEdit[]): void {
  for (const { file, text, replacement, count } of edits) {
    const path = join(folder, file);
    const parts = readFileSync(path, "utf8").split(text);
    const matches = parts.length - 1;
    if (matches !== count) throw new Error(`${file} contains ${text} ${matches} times instead of ${count}`);
    writeFileSync(path, parts.join(replacement));
  }
}
