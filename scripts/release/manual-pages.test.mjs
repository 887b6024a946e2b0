// Checks that the generated man pages render and that the shells accept the completions.

import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { isInstalled } from "../../testing/support/prerequisites.mjs";

const APPS = join(import.meta.dirname, "../../apps");

test.skipIf(!isInstalled("groff"))("the man pages render with every flag", () => {
  for (const program of ["kvd", "kvctl"]) {
    const page = join(APPS, program, "dist", `${program}.1`);
    const { status, stderr, stdout } = spawnSync("groff", ["-man", "-ww", "-Tutf8", "-P-cbou", page], {
      encoding: "utf8",
    });

    expect({ status, stderr }).toStrictEqual({ status: 0, stderr: "" });
    const hyphened = stdout.replaceAll("\u2212", "-");
    const flags = [...readFileSync(page, "utf8").matchAll(/^\\fB\\-\\-((?:[a-z0-9]|\\-)+)\\fR/gm)].map(
      ([, flag]) => flag,
    );
    expect(flags.length).toBeGreaterThan(30);
    expect(flags.filter((flag) => !hyphened.includes(`--${flag.replaceAll("\\-", "-")}`))).toStrictEqual([]);
  }
});

test.skipIf(!isInstalled("bash"))("bash completes the flags of kvd", () => {
  const script = `source "$1"; COMP_WORDS=(kvd --wal); COMP_CWORD=1; eval "$(complete -p kvd | sed 's/^complete/compgen/; s/ kvd$//')" -- --wal`;
  const file = join(APPS, "kvd/dist/completion/kvd.bash");

  expect(spawnSync("bash", ["-c", script, "bash", file], { encoding: "utf8" }).stdout).toBe("--wal-dir\n");
});

test.each(["zsh", "fish"].filter((shell) => isInstalled(shell)))(
  "%s parses the completions of both programs",
  (shell) => {
    for (const program of ["kvd", "kvctl"]) {
      const file = join(APPS, program, "dist/completion", `${program}.${shell}`);
      const { status, stderr } = spawnSync(shell, ["-n", file], { encoding: "utf8" });

      expect({ status, stderr }).toStrictEqual({ status: 0, stderr: "" });
    }
  },
);
