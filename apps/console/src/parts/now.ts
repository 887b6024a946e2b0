// A shared clock for ages and countdowns.

import { signal } from "@preact/signals";

/** `performance.now()`, updated every second while the tab is visible. */
export const now = signal(performance.now());

export function startClock(): void {
  setInterval(() => {
    if (!document.hidden) now.value = performance.now();
  }, 1_000);
}
