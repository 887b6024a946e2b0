import { expect, test } from "vitest";
import { TestMember } from "../../test/support/member.ts";
import { Printer } from "../io/print.ts";
import { runProgram } from "../program.ts";

test.each([
  [0, [], true],
  [1, [], true],
  [3, [], false],
  [0, ["--level=1"], false],
  [0, ["--level=3"], false],
] as const)(
  "at level %i with %j, advises level 3 on a terminal: %s",
  async (featureLevel, flags, advises) => {
    await using member = await new TestMember().start({ featureLevel });
    let stderr = "";
    const printer = new Printer({
      stdout: { write: () => undefined },
      stderr: { write: (text) => void (stderr += text), isTerminal: () => true },
    });
    const globals = [...member.targetFlags.split(" "), "--timeout=1m", "--total-timeout=0"];

    const exitCode = await runProgram([...globals, "cluster", "upgrade", "--yes", ...flags], {
      printer,
      confirm: () => null,
      environment: {},
    });

    expect([exitCode, stderr.includes("kvctl cluster upgrade --level 3")]).toEqual([0, advises]);
  },
);
