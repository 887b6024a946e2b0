import { expect, test } from "vitest";
import { Printer } from "../io/print.ts";
import { runProgram } from "../program.ts";

test.each([
  ["lock /a echo", "expected DIR -- COMMAND"],
  ["lock /a /b -- echo", "expected DIR -- COMMAND"],
  ["lock / -- echo", "key required"],
  ["lock -- echo", "key required"],
  ["lock /a --", "command required"],
  ["lock /a -- cat \udcff", "must be valid UTF-8"],
  ["lock --ttl 0 /a -- echo", "--ttl must be 1 to 86400"],
  ["lock --ttl 5 /a --wait soon -- echo", "--wait must be a duration"],
  ["lock /a --wait -- echo", "--wait needs a value"],
  ["register /a -- echo", "expected KEY VALUE"],
  ["register /a v echo", "expected KEY VALUE"],
  ["register /a v --check-tcp 8080", "needs HOST:PORT"],
  ["register /a v --check-http localhost:8080", "needs an http or https URL"],
  ["register /a v --check-cmd=", "needs a command"],
  ["register --check-cmd true /a v --check-tcp localhost:1", "cannot be combined"],
  ["register /a v --drain soon", "--drain must be a duration"],
  ["exec /a echo", "expected DIR… -- COMMAND"],
  ["exec /a  -- echo", "directory required"],
  ["pull /a", "expected DIR --to FOLDER"],
  ["pull /a --to out --mode 999", "--mode needs octal"],
  ["pull /a --to out --reload-cmd=", "needs a command"],
  ["pull /a --to out --cmd-timeout 5", "requires --check-cmd"],
  ["dns", "directory required"],
  ["dns /a --listen 8600", "needs IP:PORT"],
  ["dns /a --domain a..b", "needs a DNS name"],
])("rejects %j before it connects", async (line, message) => {
  let output = "";
  const sink = { write: (text: string) => void (output += text) };
  const printer = new Printer({ stdout: sink, stderr: sink });
  const argv = ["--endpoints", "http://127.0.0.1:0", ...line.split(" ")];

  expect(await runProgram(argv, { printer, confirm: () => null, environment: {} })).toBe(1);
  expect(output).toContain(message);
});
