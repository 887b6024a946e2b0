// Pauses the host of `kvctl lock`, as a VM migration does. Afterwards, the command's exit can be noticed before any
// overdue timer fires. The tests force that order by advancing the monotonic clock, which timers do not read.

import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { KVCTL } from "../../../../testing/harness/holders.ts";
import { startSingle } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { ServerProcess } from "../../../../testing/harness/server-process.ts";

/** Adds the seconds in the file `pause` to the monotonic clock of each Node.js process. */
const CLOCK = `
const { existsSync, readFileSync } = require("node:fs");
const pause = __dirname + "/pause";
const real = process.hrtime.bigint;
process.hrtime.bigint = () => real() + (existsSync(pause) ? BigInt(readFileSync(pause, "utf8")) * 10n ** 9n : 0n);
`;

let member: Member;

beforeAll(async () => void (member = await startSingle()));
afterAll(() => member[Symbol.asyncDispose]());

// With a TTL of 1,000 s, SIGTERM is due after 700 s and SIGKILL after 800 s.
test.each([
  { pauseSeconds: 500, code: 7 },
  { pauseSeconds: 720, code: 76 },
  { pauseSeconds: 2_000, code: 76 },
])(
  "lock exits with $code if its command exits after a pause of $pauseSeconds s",
  async ({ pauseSeconds, code }) => {
    using folder = mkdtempDisposableSync(join(tmpdir(), "kvctl-pause-"));
    writeFileSync(join(folder.path, "clock.cjs"), CLOCK);
    const job = ["sh", "-c", `echo ${pauseSeconds} >"$0/pause"; exit 7`, folder.path];
    const kvctl = new ServerProcess(
      ["--endpoints", member.clientUrl, "lock", "--ttl=1000", "/job", "--", ...job],
      {
        command: ["env", `NODE_OPTIONS=--require "${folder.path}/clock.cjs"`, ...KVCTL],
      },
    );

    expect(await kvctl.exit()).toMatchObject({ code });
  },
);
