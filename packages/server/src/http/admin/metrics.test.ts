import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { fakeRequest } from "../../../test/support/http/fake-request.ts";
import { metricsHandler } from "./metrics.ts";

test("concurrent scrapes share a page that is not older than any of them, also after a failure", async () => {
  const pages: PromiseWithResolvers<string>[] = [];
  const handler = metricsHandler({ metrics: () => (pages[pages.length] = Promise.withResolvers()).promise });
  const scrape = async () => (await handler(fakeRequest("GET", "/metrics"))).body;
  const first = scrape();
  await setImmediate();
  const later = Promise.all(Array.from({ length: 1_000 }, scrape));
  await setImmediate();
  expect(pages).toHaveLength(1);

  pages[0]!.reject(new Error("failed"));
  await expect(first).rejects.toThrow("failed");
  await setImmediate();
  pages[1]!.resolve("second");

  expect(new Set(await later)).toEqual(new Set(["second"]));
  expect(pages).toHaveLength(2);
});
