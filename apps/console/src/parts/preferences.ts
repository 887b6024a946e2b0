// The theme and the switch that masks values. They are the only state that the console persists.

import { signal } from "@preact/signals";

const STORED_AS = "kv-theme";
const MASK_STORED_AS = "kv-mask";

/** True while values are masked for screen sharing. */
export const isMasked = signal(false);

/** Applies the saved preferences. The theme follows the system until the user toggles it. */
export function applyPreferences(): void {
  const chosen = ifAllowed((storage) => storage.getItem(STORED_AS));
  if (chosen === "light" || chosen === "dark") document.documentElement.dataset["theme"] = chosen;
  applyMask(ifAllowed((storage) => storage.getItem(MASK_STORED_AS)) === "true");
  // The user may switch to another tab while sharing the screen.
  globalThis.addEventListener("storage", ({ key, newValue }) => {
    if (key === MASK_STORED_AS) applyMask(newValue === "true");
  });
}

export function toggleMask(): void {
  applyMask(!isMasked.value);
  ifAllowed((storage) => storage.setItem(MASK_STORED_AS, String(isMasked.value)));
}

function applyMask(isOn: boolean): void {
  isMasked.value = isOn;
  document.documentElement.classList.toggle("masked", isOn);
}

export function toggleTheme(): void {
  const { dataset } = document.documentElement;
  const isDark =
    (dataset["theme"] ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light")) === "dark";
  const chosen = isDark ? "light" : "dark";
  dataset["theme"] = chosen;
  ifAllowed((storage) => storage.setItem(STORED_AS, chosen));
}

/** If site data is blocked, even accessing `localStorage` throws. */
function ifAllowed<T>(use: (storage: Storage) => T): T | null {
  try {
    return use(globalThis.localStorage);
  } catch {
    return null;
  }
}
