// Finds changes that would break a program written against a release, by comparing API reports with tsc.
//
// Each released declaration is compared with the current one of the same name. Exported names inside a released
// declaration resolve to the current types, as they do in a user's program, so each break is reported once.

import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { COMPILER_OPTIONS } from "./reports.mjs";

const NODE_MODULES = join(import.meta.dirname, "../../node_modules");

const DECLARATION = /^(export )?(?:abstract )?(interface|class|type|function|const) ([\w$]+)/;
const RENAMED_EXPORT = /^export \{ ([\w$]+)(?: as ([\w$]+))? \}/gm;
const MEMBER = /^ {4}(readonly |get )?([\w$]+)\??([:(<])/gm;
const RUNTIME_EXPORT = /^\/\/ runtime export: (.*)$/gm;

// Assignability ignores a removed optional property, so `Removed` collects those by name, including the ones in
// nested objects, parameters and results. `Widen` lets a union of strings, such as error codes, gain members.
const HELPERS = `
type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
type Removed<A, B, Depth extends 0[] = []> =
  0 extends 1 & A ? never : Same<A, B> extends true ? never : Depth["length"] extends 4 ? never
    : RemovedIn<A & {}, B & {}, [...Depth, 0]>;
type RemovedIn<A, B, Depth extends 0[]> =
  [A, B] extends [(...args: infer P) => infer R, (...args: infer Q) => infer S]
    ? Removed<Awaited<R>, Awaited<S>, Depth> | { [I in 0 | 1 | 2 | 3]: Removed<P[I], Q[I], Depth> }[0 | 1 | 2 | 3]
    : [A, B] extends [readonly (infer E)[], readonly (infer F)[]] ? Removed<E, F, Depth>
    : [A] extends [object] ? { [K in keyof A]-?: K extends keyof B ? Removed<A[K], B[K], Depth> : K }[keyof A]
    : never;
type Widen<T> = T extends string ? string : T;
`;

/**
 * Compares two sets of reports, each a map from import specifier to report text.
 *
 * Returns a map from subject to explanation. A subject is the specifier followed by `Name`, `Name.member`,
 * `new Name`, `implements Name` or `runtime Name`.
 */
export function findBreaks(released, current) {
  const breaks = new Map();
  const files = new Map([["helpers.d.ts", HELPERS]]);
  const subjects = new Map();
  const paths = {};
  for (const [specifier, report] of current) {
    paths[specifier] = [`./current-${files.size}.d.ts`];
    files.set(`current-${files.size}.d.ts`, `${report}\nexport {};`);
  }
  for (const [specifier, report] of released) {
    if (!current.has(specifier)) {
      breaks.set(specifier, "the entry point was removed");
      continue;
    }
    const exported = new Set(runtimeExports(current.get(specifier)));
    for (const name of runtimeExports(report))
      if (!exported.has(name)) breaks.set(`${specifier} runtime ${name}`, "not exported at run time");

    const name = `released-${files.size}`;
    const { declarations, checks } = compare(specifier, report);
    const imports = `import * as old from "./${name}.js"; import * as now from "${specifier}";`;
    files.set(`${name}.d.ts`, declarations);
    files.set(`${name}-checks.ts`, [imports, ...checks.map(([, code]) => code)].join("\n"));
    checks.forEach(([subject], i) => subjects.set(`${name}-checks.ts(${i + 2}`, `${specifier} ${subject}`));
  }
  for (const error of typeCheck(files, paths)) {
    const subject = subjects.get(error.slice(0, error.indexOf(",")));
    if (subject === undefined) throw new Error(`unexpected output from tsc: ${error}`);
    if (!breaks.has(subject)) breaks.set(subject, error.slice(error.indexOf(": error ") + 2).trimEnd());
  }
  return breaks;
}

function runtimeExports(report) {
  return Array.from(report.matchAll(RUNTIME_EXPORT), ([, name]) => name);
}

// Returns the released declarations, rewritten to refer to the current exports, and [subject, code] pairs whose
// code compiles only if the subject is compatible.
function compare(specifier, report) {
  const exportedAs = new Map(
    Array.from(report.matchAll(RENAMED_EXPORT), ([, local, name = local]) => [local, name]),
  );
  const imports = new Set();
  const checks = Array.from(exportedAs.values(), (name) => [name, `export { ${name} } from "${specifier}";`]);
  const blocks = report
    .replaceAll(RENAMED_EXPORT, "")
    .replaceAll(/^ *\/\/.*\n/gm, "")
    .split(/\n(?=\n)/)
    .map((text) => {
      const block = text.trim();
      const [head, isExported, kind, local] = DECLARATION.exec(block) ?? [];
      const name = isExported ? local : exportedAs.get(local);
      // A class that this entry point does not export is either internal or checked where it is exported.
      if (name === undefined) return kind === "class" ? `type ${local} = any;` : block;
      imports.add(`${name} as ${local}`);
      checks.push(...checksOf(kind, name, block));
      return `export ${kind} ${name}$${block.slice(head.length)}`;
    });
  const header = `import { ${[...imports].join(", ")} } from "${specifier}";`;
  return { declarations: [header, ...blocks, "export {};"].join("\n"), checks };
}

function checksOf(kind, name, block) {
  const [oldValue, nowValue] = [`typeof old.${name}$`, `typeof now.${name}`];
  if (kind === "const") return [[name, reads(oldValue, nowValue)]];
  if (kind === "function") return [[name, reads(oldValue, nowValue) + calls(oldValue, nowValue)]];
  const typeArguments = sampleTypeArguments(block);
  const [old, now] = [`old.${name}$${typeArguments}`, `now.${name}${typeArguments}`];
  const implement = [`implements ${name}`, assigns(old, now)];
  if (kind === "type") return [[name, reads(`Widen<${old}>`, `Widen<${now}>`)], implement];

  // Members are checked separately, so that accepting a change to one does not hide changes to the others.
  const members = new Map(
    Array.from(block.matchAll(MEMBER), ([, modifier, member, next]) => [member, !modifier && next !== ":"]),
  );
  members.delete("constructor");
  const own = [...members.keys()].map((member) => `"${member}"`).join(" | ") || "never";
  return [
    [name, reads(`Omit<${old}, ${own}>`, `Omit<${now}, ${own}>`)],
    ...Array.from(members, ([member, isMethod]) => [
      `${name}.${member}`,
      reads(`Pick<${old}, "${member}">`, `Pick<${now}, "${member}">`) +
        (isMethod ? calls(`${old}["${member}"] & {}`, `${now}["${member}"] & {}`) : ""),
    ]),
    ...(kind === "interface"
      ? [implement]
      : [
          [name, reads(`Omit<${oldValue}, "prototype">`, `Omit<${nowValue}, "prototype">`)],
          [
            `new ${name}`,
            assigns(`ConstructorParameters<${oldValue}>`, `ConstructorParameters<${nowValue}>`),
          ],
        ]),
  ];
}

// Returns a distinct type for each leading type parameter that has neither a constraint nor a default.
function sampleTypeArguments(block) {
  const parameters = /^<((?:\w+(?:, |>))+)/.exec(block.replace(DECLARATION, ""))?.[1].match(/\w+/g);
  return parameters ? `<${parameters.map((name) => `{ sample: "${name}" }`).join(", ")}>` : "";
}

const assigns = (from, to) => `(value: ${from}): ${to} => value;`;
const reads = (old, now) => assigns(now, old) + assigns(`Removed<${old}, ${now}>`, "never");
// TypeScript compares method parameters bivariantly, so they need their own check.
const calls = (old, now) => assigns(`Parameters<${old}>`, `Parameters<${now}>`);

// Returns tsc's errors. The files are written inside node_modules so that third-party imports resolve.
function typeCheck(files, paths) {
  mkdirSync(join(NODE_MODULES, ".cache"), { recursive: true });
  const folder = mkdtempSync(join(NODE_MODULES, ".cache/api-"));
  try {
    const config = {
      compilerOptions: { ...COMPILER_OPTIONS, noEmit: true, paths },
      files: [...files.keys()],
    };
    writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(config));
    // Each copy of a `unique symbol` brand would be a distinct type.
    for (const [file, text] of files)
      writeFileSync(join(folder, file), text.replaceAll("unique symbol", "symbol"));
    const { status, stdout, stderr } = spawnSync(
      process.execPath,
      [join(NODE_MODULES, "typescript/bin/tsc"), "--pretty", "false"],
      { cwd: folder, encoding: "utf8", maxBuffer: Infinity },
    );
    if (status === 0) return [];
    if (stdout === "") throw new Error(`tsc failed: ${stderr}`);
    return stdout.split(/\n(?=\S)/);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
