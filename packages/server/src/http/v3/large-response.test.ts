import { RESULT_KEY_BYTES } from "@kv/store/internal";
import { expect, test, vi } from "vitest";
import { runSliced } from "../../scheduling/time-slicing.ts";
import { sampleKeys } from "./large-response.ts";

test.each([
  [1_024, 0],
  [32_768, 8],
])("measures %i keys with %i pauses", async (length, pauseCount) => {
  const kv = {
    key: "/a",
    value: "x".repeat(128),
    createRevision: 1,
    modRevision: 1,
    version: 1,
    lease: null,
  };
  const pause = vi.fn<() => Promise<void>>().mockResolvedValue();

  const { fixedBytes, sampleBytes, samples } = await runSliced(
    sampleKeys(Array.from({ length }, () => kv)),
    pause,
  );

  expect(pause).toHaveBeenCalledTimes(pauseCount);
  expect([fixedBytes, samples.length * sampleBytes]).toEqual([length * (2 + RESULT_KEY_BYTES), length * 128]);
});
