// Global single-key shortcuts, disabled while the user is typing.

import { useLayoutEffect } from "preact/hooks";

/** Calls `act` when `key` is pressed without Ctrl, Meta or Alt. */
export function useShortcut(key: string, act: () => void): void {
  useLayoutEffect(() => {
    const onKeyDown = (event: KeyboardEvent): void => {
      const isTyping =
        event.target instanceof Element && event.target.closest("input, textarea, select, dialog") !== null;
      if (event.key !== key || event.ctrlKey || event.metaKey || event.altKey || isTyping) return;
      event.preventDefault();
      act();
    };
    document.addEventListener("keydown", onKeyDown);
    return () => document.removeEventListener("keydown", onKeyDown);
  });
}
