import { expect, onTestFinished, test } from "vitest";
import { applyTheme } from "./theme.ts";

function get(): never {
  throw new DOMException("Access is denied for this document.", "SecurityError");
}

test("starts when the browser blocks localStorage", () => {
  const previous = Object.getOwnPropertyDescriptor(globalThis, "localStorage");
  onTestFinished(() => {
    if (previous === undefined) Reflect.deleteProperty(globalThis, "localStorage");
    else Object.defineProperty(globalThis, "localStorage", previous);
  });
  Object.defineProperty(globalThis, "localStorage", { configurable: true, get });

  expect(applyTheme).not.toThrow();
});
