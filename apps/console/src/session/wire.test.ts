import { expect, test } from "vitest";
import { fromWire, keyField } from "./wire.ts";

test("keys with invalid UTF-8 survive a round trip through base64", () => {
  const key = "/é 100%/a\udcff\udc80";
  const field = keyField(key);

  expect(field).toEqual({
    keyBase64: Buffer.from([...Buffer.from("/é 100%/a"), 0xff, 0x80]).toString("base64"),
  });
  expect(fromWire({ ...field, modifiedIndex: 1, createdIndex: 1 }).key).toBe(key);
  expect(keyField("/é")).toEqual({ key: "/é" });
});
