import { expect, test } from "vitest";
import { withoutSecrets } from "./secrets.ts";

test.each([
  ["--discovery-password", "hunter2", "***"],
  ["-discovery-password", "--hunter2=x", "***"],
  ["--initial-cluster-token", "hunter2", "***"],
  ["--discovery", "https://example.com/hunter2", "***"],
  ["--discovery-proxy", "http://me:hunter2@example.com", "http://***@example.com"],
  ["--discovery-proxy", "me:hun/t@er2@example.com:3128", "***@example.com:3128"],
  ["--name", "token", "token"],
  ["--initial-cluster", "a=http://127.0.0.1:2380", "a=http://127.0.0.1:2380"],
])("shows %s %s as %s", (flag, value, shown) => {
  expect(withoutSecrets([flag, value, "--debug"])).toEqual([flag, shown, "--debug"]);
  expect(withoutSecrets([`${flag}=${value}`, "--debug"])).toEqual([`${flag}=${shown}`, "--debug"]);
});
