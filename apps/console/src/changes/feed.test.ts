import { expect, test } from "vitest";
import { clearFeed, feedListener, leaveStream, missedAfter, emptyFeedText } from "./feed.ts";

test("reports possibly missed changes after the tab was hidden", () => {
  feedListener.restart(100);
  feedListener.restart(100);
  expect([missedAfter.value, emptyFeedText()]).toEqual([null, "No changes since this page was opened."]);

  feedListener.restart(250);
  expect(missedAfter.value).toBe(100);
  expect(emptyFeedText()).toContain("may have been missed");

  const node = { key: "/a", value: "1", createdIndex: 251, modifiedIndex: 251 };
  feedListener.changed([{ action: "set", node }]);
  feedListener.restart(300);
  expect(missedAfter.value).toBe(100);
});

test.each([
  ["after", [() => clearFeed(), () => feedListener.restart(400)]],
  ["before", [() => feedListener.restart(400), () => clearFeed()]],
])("reports no gap after a login when the stream starts %s the user is identified", (_, steps) => {
  feedListener.restart(350);
  leaveStream();
  for (const step of steps) step();

  expect(missedAfter.value).toBe(null);
  expect(emptyFeedText()).toBe("No changes since this page was opened.");
});
