// The theme follows the system until the user toggles it. This is the only state the console persists.

const STORED_AS = "kv-theme";

/** Applies the saved theme. */
export function applyTheme(): void {
  const chosen = ifAllowed((storage) => storage.getItem(STORED_AS));
  if (chosen === "light" || chosen === "dark") document.documentElement.dataset["theme"] = chosen;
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
