import { expect, test, vi } from "vitest";
import { memberConfig, startContext } from "../../test/support/server.ts";
import { waitForNames } from "./wait-for-dns.ts";
import { planNewCluster } from "./new-cluster.ts";

vi.mock("./wait-for-dns.ts", () => ({ waitForNames: vi.fn<typeof waitForNames>(() => Promise.resolve()) }));

test("a first start waits for DNS before it probes its peers", async () => {
  const own = "http://127.0.0.1:1";
  const config = memberConfig("/nowhere", { initialCluster: `main=${own},b=http://127.0.0.1:3` });
  const context = startContext(config);

  await planNewCluster(context);

  expect(waitForNames).toHaveBeenCalledWith(["http://127.0.0.1:3"], context.logger);
});
