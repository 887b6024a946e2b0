import { expect, test, vi } from "vitest";
import { systemHosts } from "@kv/rafthttp";
import { rememberingLogger } from "../server.test.support.ts";
import { waitForNames } from "./names.ts";

const URLS = ["http://b.example:2380", "http://c.example:2380"];

async function nobody(): Promise<boolean> {
  return false;
}

test("a first start waits for a DNS that comes up later", async () => {
  const lines: string[] = [];
  let looks = 0;
  const hasAddress = async (name: string) => name === "c.example" && ++looks === 2;

  await waitForNames(URLS, rememberingLogger(lines), { hasAddress });

  expect(looks).toBe(2);
  expect(lines).toStrictEqual([
    expect.stringContaining("no other member's name has an address yet: waiting up to 30 s for the DNS"),
  ]);
});

test("it does not wait for ever, nor where addresses need no DNS", async () => {
  const lines: string[] = [];
  await waitForNames(URLS, rememberingLogger(lines), { hasAddress: nobody, patienceMs: 0 });
  await waitForNames(["http://10.0.0.2:2380", "http://[::1]:2380"], rememberingLogger(lines), {
    hasAddress: nobody,
  });

  expect(lines).toStrictEqual([]);
});

test("names are looked up where questions to members find them, also beside an address", async () => {
  using lookup = vi.spyOn(systemHosts, "lookup").mockImplementation((_name, _options, answer) => {
    answer(new Error("no name server answers"), []);
  });

  await waitForNames([...URLS, "http://10.0.0.4:2380"], rememberingLogger([]));

  expect(lookup.mock.calls.map(([name]) => name)).toStrictEqual(["b.example", "c.example"]);
});
