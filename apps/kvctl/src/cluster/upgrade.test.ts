import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { TestMember } from "../../test/support/member.ts";
import { kvctl } from "../../test/support/run-program.ts";
import { Printer } from "../io/print.ts";
import { runProgram } from "../program.ts";

test("names the members that are too old if the contacted one does not know the level", async () => {
  // Responds like three members: a and b run 1.1.0, and c is new. The host name tells them apart.
  await using server = createServer((request, response) => {
    const isNew = request.headers.host?.startsWith("localhost") === true;
    const members = ["a", "b", "c"].map((name) => ({
      id: name,
      name,
      peerURLs: [],
      clientURLs: [`http://${name === "c" ? "localhost" : "127.0.0.1"}:${port}`],
    }));
    const replies: Record<string, [number, unknown]> = {
      "/kv/features": [200, { level: 1, features: ["level"] }],
      "/kv/level": [
        400,
        { errorCode: 209, message: "Invalid field", cause: "level must be from 0 to 1", index: 0 },
      ],
      "/v2/members": [200, { members }],
    };
    const [status, body] = replies[request.url ?? ""] ?? [200, null];
    response.writeHead(status, { "content-type": "application/json", connection: "close" });
    response.end(body === null ? (isNew ? "kv_feature_level_max 2\n" : "") : JSON.stringify(body));
  }).listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;

  const { stderr } = await kvctl([
    `--endpoints=http://127.0.0.1:${port}`,
    "--no-sync",
    "cluster",
    "upgrade",
    "--level=2",
    "--yes",
  ]);

  expect(stderr.match(/member \w \(\w\) runs etcd or an older kvd/g)).toHaveLength(2);
  expect(stderr).not.toContain("member c");
});

test.each([
  [0, [], true],
  [1, [], true],
  [3, [], false],
  [0, ["--level=1"], false],
  [0, ["--level=3"], false],
] as const)(
  "at level %i with %j, advises level 3 on a terminal: %s",
  async (featureLevel, flags, advises) => {
    await using member = await new TestMember().start({ featureLevel: featureLevel as never });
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
