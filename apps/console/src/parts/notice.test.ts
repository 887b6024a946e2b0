import { afterEach, expect, test, vi } from "vitest";
import { dismissNotice, notices, offerUndo, notify } from "./notice.ts";

afterEach(() => void vi.useRealTimers());

const undo = (): Promise<void> => Promise.resolve();
const message = (): readonly unknown[] => notices.value.map(({ text }) => text);

test("an undo notice outlasts later notices", () => {
  vi.useFakeTimers();

  offerUndo("Saved b.", "/b", undo);
  offerUndo("Deleted a.", "/a", undo);
  offerUndo("Deleted b.", "/b", undo);
  notify("Copied.");
  notify("Copied again.");
  expect(message()).toEqual(["Deleted a.", "Deleted b.", "Copied again."]);

  vi.advanceTimersByTime(20_000);
  expect(message()).toEqual(["Deleted a.", "Deleted b."]);
  vi.advanceTimersByTime(20_000);
  expect(message()).toEqual([]);
});

test("shows three notices, and keeps earlier undo actions until there is space", () => {
  vi.useFakeTimers();
  for (const name of "abcd") offerUndo(name, name, undo);
  expect(message()).toEqual(["b", "c", "d"]);

  notices.value.slice(-1).forEach(dismissNotice);
  expect(message()).toEqual(["a", "b", "c"]);
});
