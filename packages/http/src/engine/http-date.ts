// Caches the Date header for one second, because formatting it costs about as much as parsing a request head.

let cachedSecond = -1;
let cachedDate = "";

/** Returns the current time in HTTP date format. */
export function httpDate(): string {
  const nowMs = Date.now();
  const second = Math.floor(nowMs / 1_000);
  if (second !== cachedSecond) {
    cachedSecond = second;
    cachedDate = new Date(nowMs).toUTCString();
  }
  return cachedDate;
}
