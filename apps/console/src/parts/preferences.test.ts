import { expect, onTestFinished, test, vi } from "vitest";
import { applyPreferences } from "./preferences.ts";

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

  onTestFinished(() => void vi.unstubAllGlobals());
  vi.stubGlobal("document", { documentElement: { classList: { toggle: vi.fn() } } });
  vi.stubGlobal("addEventListener", vi.fn());

  expect(applyPreferences).not.toThrow();
});
