// Makes the bundled programs exit with a clear message on an old Node.js, such as the one that Debian ships.

/** The syntax of the bundles. An old Node.js must be able to parse them, or it would never reach the check. */
export const SYNTAX_TARGET = "es2024";

/** The `output.intro` of the kvd and kvctl bundles. */
export const NODE_CHECK = `
if (Number.parseInt(process.versions.node, 10) < 26) {
  process.stderr.write("This program needs Node.js 26 or newer, and this is " + process.version + ".\\n");
  process.exit(1);
}
`;
