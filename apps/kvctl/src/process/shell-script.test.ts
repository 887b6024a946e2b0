import { expect, test } from "vitest";
import { keepsQuit, mayChangeLimit, mayChangeSignals, runsKvctl } from "./shell-script.ts";

test.each([
  ["sh\0-c\0kvctl exec /app -- server; echo done", true],
  ["ulimit -Sn 99\nif A=b /usr/bin/kvctl lock /a -- job; then :; fi", true],
  ['"$KVCTL" exec /app -- server', true],
  ['ulimit -Sn 99; "$@"', true],
  ["sh\0-c\0/etc/app/start", false],
  ["./wrapper kvctl exec /app -- server", false],
])("%j runs kvctl itself: %s", (script, expected) => {
  expect(runsKvctl(script)).toBe(expected);
});

test.each([
  ["(ulimit -Sn 99; exec kvctl)", true],
  ["{ cd /; ulimit -Sn 99; kvctl; } &", true],
  ["prlimit --nofile=99: kvctl", true],
  ["kvctl & ulimit -Sn 99; wait", true],
  ["cd / 2>&1 && ulimit -Sn 99; kvctl &", false],
  ["ulimit -Sn $(ulimit -Hn); (cd /; ls); kvctl", false],
])("%j may change a limit: %s", (script, expected) => {
  expect(mayChangeLimit(script)).toBe(expected);
});

test.each([
  ["trap '' TERM; (trap - TERM; exec kvctl)", true],
  ["trap '' TERM; env --default-signal kvctl", true],
  ["kvctl & trap '' TERM; wait", true],
  ["trap '' TERM; kvctl; trap - TERM", false],
])("%j may change a signal: %s", (script, expected) => {
  expect(mayChangeSignals(script)).toBe(expected);
});

test.each([
  ["trap '' INT; kvctl", true],
  ["trap '' INT QUIT; kvctl", false],
  ["kvctl", false],
])("%j keeps SIGQUIT: %s", (script, expected) => {
  expect(keepsQuit(script)).toBe(expected);
});
