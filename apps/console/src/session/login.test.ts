import { expect, test, vi } from "vitest";
import { requestJson } from "./api.ts";
import { identify, isLoggingIn } from "./login.tsx";

vi.mock("./api.ts", async (original) => ({
  ...(await original<object>()),
  requestJson: vi.fn<() => unknown>(),
}));
vi.mock("../live/live.ts", () => ({ credentials: { value: null } }));
vi.useFakeTimers();

async function become(kind: string, read: readonly string[]): Promise<void> {
  vi.mocked(requestJson).mockResolvedValue({ kind, read });
  await identify();
}

test("the prompt for a denied guest closes after a login from elsewhere, but a user's own prompt stays", async () => {
  await become("guest", []);
  expect(isLoggingIn.value).toBe(true);

  await become("user", ["/*"]);
  expect(isLoggingIn.value).toBe(false);

  isLoggingIn.value = true;
  await become("user", ["/app/*"]);
  expect(isLoggingIn.value).toBe(true);
});
