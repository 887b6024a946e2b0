// File download and upload helpers.

/** Offers a file for download. */
export function download(name: string, parts: readonly (string | Uint8Array)[]): void {
  const url = URL.createObjectURL(
    new Blob(parts.map((part) => (typeof part === "string" ? part : new Uint8Array(part)))),
  );
  const link = document.createElement("a");
  link.href = url;
  link.download = name;
  link.click();
  // The download has started by then.
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}

/** Opens the file picker. Resolves to null if the user cancels. */
export function pickFile(): Promise<File | null> {
  const { promise, resolve } = Promise.withResolvers<File | null>();
  const field = document.createElement("input");
  field.type = "file";
  field.addEventListener("change", () => resolve(field.files?.[0] ?? null));
  field.addEventListener("cancel", () => resolve(null));
  field.click();
  return promise;
}
