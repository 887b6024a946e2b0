// One-shot timers without the upper limit of `setTimeout`.

/** The longest delay that `setTimeout` supports (24.8 days). A longer one fires immediately. */
export const LONGEST_TIMER_MS: number = 2 ** 31 - 1;

/** Calls `callback` once after `delayMs`, which may be `Infinity`. Returns a function that cancels the timer. */
export function startTimer(delayMs: number, callback: () => void): () => void {
  return start(delayMs, callback, false);
}

/** Like `startTimer`, but the timer does not keep the process alive. Browsers do not support this. */
export function startBackgroundTimer(delayMs: number, callback: () => void): () => void {
  return start(delayMs, callback, true);
}

function start(delayMs: number, callback: () => void, isBackground: boolean): () => void {
  let timer: ReturnType<typeof setTimeout>;
  const wait = (leftMs: number): void => {
    timer =
      leftMs > LONGEST_TIMER_MS
        ? setTimeout(() => wait(leftMs - LONGEST_TIMER_MS), LONGEST_TIMER_MS)
        : setTimeout(callback, leftMs);
    if (isBackground) timer.unref();
  };
  wait(delayMs);
  return () => clearTimeout(timer);
}
