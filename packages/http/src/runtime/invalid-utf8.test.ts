import { bytesToText } from "@kv/shared/byte-strings";
import { expect, test } from "vitest";
import { decodeInvalidUtf8 } from "./invalid-utf8.ts";

test("decodes complete and truncated characters at the end like bytesToText", () => {
  const bytes = Buffer.from("\ufeffaé€😀");
  for (let end = 0; end <= bytes.length; end++)
    expect(decodeInvalidUtf8(bytes.subarray(0, end))).toBe(bytesToText(bytes.subarray(0, end)));
});
