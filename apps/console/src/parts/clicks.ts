// Makes one click do one thing. A button ignores clicks while its action runs, and the page ignores the rest of a
// double click, because another control may have moved under the pointer by then.

import { useSignal } from "@preact/signals";

/** Returns whether `act` is pending, and a function that starts it unless it is. */
export function useAction(act: () => unknown): readonly [isBusy: boolean, start: () => void] {
  const isBusy = useSignal(false);
  const start = (): void => {
    const result = isBusy.value ? null : act();
    if (!(result instanceof Promise)) return;
    isBusy.value = true;
    void result.finally(() => (isBusy.value = false));
  };
  return [isBusy.value, start];
}

/** Drops repeated clicks that start or end on a button, and a held Enter key. The header and pagers only navigate. */
export function ignoreRepeats(): void {
  let wasOnButton = false;
  const onClick = (event: MouseEvent): void => {
    const isOnButton =
      event.target instanceof Element && event.target.closest("button:not(.top *, nav *)") !== null;
    if (event.detail <= 1) wasOnButton = isOnButton;
    else if (wasOnButton || isOnButton) {
      event.preventDefault();
      event.stopPropagation();
    }
  };
  document.addEventListener("click", onClick, { capture: true });
  document.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && event.repeat && !(event.target instanceof HTMLTextAreaElement))
      event.preventDefault();
  });
}
