import { closeSync, openSync } from "node:fs";
import { expect, test, vi } from "vitest";

test.runIf(process.platform === "linux")(
  "a program gets a descriptor only while it is still open",
  async () => {
    vi.resetModules(); // the first call records the descriptors
    const { programOf } = await import("./launcher.ts");
    const fd = openSync(import.meta.filename, "r");
    expect(programOf(["true"]).stdio).toContain(fd);

    closeSync(fd);

    expect(programOf(["true"]).stdio).not.toContain(fd);
  },
);
