// The single lazily loaded entry point for `exec`, `lock`, `register` and the watchdog.

// oxlint-disable-next-line import/no-unassigned-import -- keeps the client in session.js instead of another chunk
import "../connection/session.ts";

export { runExec } from "../exec/exec.ts";
export { runLock } from "./lock.ts";
export { runRegister } from "./register.ts";
export { runWatchdog } from "./watchdog.ts";
