import { once } from "node:events";
import { createServer } from "node:net";
import { expect, test } from "vitest";
import { FlagSet } from "../config/flag-set.ts";
import { planDevCluster } from "./plan.ts";

async function plan(commandLine: string) {
  const flags = new FlagSet();
  flags.parse(commandLine.split(" "));
  return planDevCluster(flags);
}

test("skips a port that is in use", async () => {
  const [first] = await plan("--dev");
  await using other = createServer().listen(Number(new URL(first?.clientUrl ?? "").port), "127.0.0.1");
  await once(other, "listening");

  const urls = (await plan("--dev=3")).map(({ clientUrl }) => clientUrl);

  expect(new Set(urls).size).toBe(3);
  expect(urls).not.toContain(first?.clientUrl);
});

test("passes tuning flags on, and advertises a wildcard listener as localhost", async () => {
  const [member] = await plan("--dev --cors=* --listen-client-urls=http://0.0.0.0:1234");

  expect(member).toMatchObject({ name: "a", clientUrl: "http://localhost:1234" });
  expect(member?.args).toEqual(expect.arrayContaining(["--cors=*"]));
});

test.each([
  ["--dev --data-dir=/var/lib/kvd", "-data-dir cannot be used with -dev"],
  ["--dev --config-file=kvd.yml", "-config-file cannot be used with -dev"],
  ["--dev --initial-cluster-state=existing", "-initial-cluster-state cannot be used with -dev"],
  ["--dev=3 --listen-client-urls=http://localhost:1234", "one http URL and port per member"],
  ["--dev --election-timeout=1", "-election-timeout[1ms] should be at least"],
  ["--dev=300", 'invalid value "300" for flag -dev: expected 1 to 7 members'],
])("rejects %s", async (commandLine, message) => {
  await expect(plan(commandLine)).rejects.toThrow(message);
});
