// Implements `cluster init` and `tls issue`, which maintain this directory:
//
//   ca.crt, ca.key                 signs the members' certificates, which serve both ports
//   client-ca.crt, client-ca.key   signs the clients' certificates; the peer port does not trust it
//   cluster.json                   the settings for members that are added later
//   admin.env                      kvctl's variables
//   CLIENT.crt, CLIENT.key         for each client, starting with admin
//   MEMBER/                        kvd.yaml, member.crt, member.key, ca.crt and client-ca.crt

import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { MAX_FEATURE_LEVEL } from "@kv/server/internal";
import { messageOf } from "@kv/shared/error-message";
import type { Call } from "../cli/command.ts";
import { argumentError, KvctlError } from "../errors/kvctl-error.ts";
import { readUserFile } from "../io/text-file.ts";
import { CA_DAYS, createCa, issue, loadCa, subjectOf } from "kv-pki";
import type { KeyPair } from "kv-pki";
import { adminEnvironment, memberConfig, parseMembers, parseSettings, urlOf } from "./settings.ts";
import type { Member } from "./settings.ts";
import { writeFiles } from "./write-files.ts";
import type { OutputFile } from "./write-files.ts";

const SETTINGS_FILE = "cluster.json";
const DEFAULT_DAYS = 365;
const PORT_MAX = 65_535;

/** Runs `cluster init`. */
export async function initCluster(call: Call): Promise<void> {
  const { directory, members, days } = commonArguments(call);
  members.forEach(checkHasHost);
  const clientPort = positiveFlag(call, "client-port", PORT_MAX) ?? 2379;
  const peerPort = positiveFlag(call, "peer-port", PORT_MAX) ?? 2380;
  if (clientPort === peerPort) throw argumentError("--client-port and --peer-port must differ");
  const dataDir = call.flags.text("data-dir") ?? "data";
  if (dataDir === "") throw argumentError("--data-dir must not be empty");
  positiveFlag(call, "level", MAX_FEATURE_LEVEL); // each valid value means 4
  const initialCluster = members.map((member) => `${member.name}=${urlOf(member, peerPort)}`);
  const settings = { token: randomUUID(), initialCluster, clientPort, peerPort, dataDir };
  const endpoints = members.map((member) => urlOf(member, clientPort));

  const [ca, clientCa] = [await createCa("member"), await createCa("client")];
  // The CN is root, so that the certificate stays the administrator's with --client-cert-user.
  const admin = await issue(await loadCa(clientCa), { name: "root", hosts: [] }, days);
  const files = [
    ...pairFiles(join(directory, "ca"), ca),
    ...pairFiles(join(directory, "client-ca"), clientCa),
    ...pairFiles(join(directory, "admin"), admin),
    { path: join(directory, "admin.env"), text: adminEnvironment(directory, endpoints) },
    { path: join(directory, SETTINGS_FILE), text: `${JSON.stringify(settings, null, 2)}\n` },
  ];
  const signer = await loadCa(ca);
  for (const member of members) {
    const folder = join(directory, member.name);
    files.push(
      ...pairFiles(join(folder, "member"), await issue(signer, member, days)),
      { path: join(folder, "ca.crt"), text: ca.cert },
      { path: join(folder, "client-ca.crt"), text: clientCa.cert },
      { path: join(folder, "kvd.yaml"), text: memberConfig(member, settings) },
    );
  }
  await writeFiles(files);
  const { printer } = call;
  for (const member of members)
    printer.line(`Wrote ${join(directory, member.name)} for ${urlOf(member, clientPort)}`);
  printer.line(`Wrote ${join(directory, "admin.env")}. The certificates expire on ${dateOf(admin.expires)}.`);
  printer.hint("Copy each member's folder to its host, and start it with kvd --config-file FOLDER/kvd.yaml");
}

/** Runs `tls issue`. */
export async function issueCertificates(call: Call): Promise<void> {
  const { directory, members, days } = commonArguments(call);
  const isClient = call.flags.has("client");
  const isRenewal = call.flags.has("renew");
  const caPath = join(directory, isClient ? "client-ca" : "ca");
  const pair = { cert: readText(`${caPath}.crt`), key: readText(`${caPath}.key`) };
  const ca = await reading(`${caPath}.crt and ${caPath}.key`, () => loadCa(pair));
  const files: OutputFile[] = [];
  const lines: string[] = [];
  for (const member of members) {
    const { name, hosts } = member;
    if (isClient && hosts.length > 0) throw argumentError(`the client ${name} cannot have a host`);
    const path = isClient ? join(directory, name) : join(directory, name, "member");
    const certFile = `${path}.crt`;
    if (!isRenewal && existsSync(certFile))
      throw argumentError(`${certFile} already exists; to replace it, add --renew`);
    if (!isRenewal && !isClient) files.push(...(await newMemberFiles(call, directory, member)));
    const old = isRenewal ? await reading(certFile, () => subjectOf(readText(certFile))) : member;
    const subject = { ...old, hosts: [...new Set([...old.hosts, ...hosts])] };
    if (!isClient) checkHasHost({ name, hosts: subject.hosts });
    const issued = await issue(ca, subject, days);
    files.push(...pairFiles(path, issued, isRenewal ? "replace" : undefined));
    lines.push(`Wrote ${certFile} and its key. It expires on ${dateOf(issued.expires)}.`);
  }
  await writeFiles(files);
  for (const line of lines) call.printer.line(line);
}

/** Returns the files that a new member needs besides its certificate. */
async function newMemberFiles({ printer }: Call, directory: string, member: Member): Promise<OutputFile[]> {
  checkHasHost(member);
  const texts = new Map(["ca.crt", "client-ca.crt"].map((file) => [file, readText(join(directory, file))]));
  const path = join(directory, SETTINGS_FILE);
  if (existsSync(path)) {
    const settings = await reading(path, () => parseSettings(readText(path)));
    const url = urlOf(member, settings.peerPort);
    const clash = settings.initialCluster.find(
      (peer) => peer.startsWith(`${member.name}=`) !== peer.endsWith(`=${url}`),
    );
    if (clash !== undefined)
      throw argumentError(
        `${member.name}=${url} conflicts with ${clash} in ${path}; use a new name and host`,
      );
    const config = memberConfig(member, settings);
    texts.set("kvd.yaml", config);
    const own = join(directory, member.name, "kvd.yaml");
    const present = settingNames(existsSync(own) ? readText(own) : config);
    // Without this warning, the new member would silently skip the audit log or ignore certificate users.
    const missing = settings.initialCluster
      .map((peer) => join(directory, peer.replace(/=.*/s, ""), "kvd.yaml"))
      .flatMap((file) => (existsSync(file) ? settingNames(readText(file)) : []))
      .filter((name) => !present.includes(name));
    if (missing.length > 0)
      printer.warn(`${own} lacks settings that other members have: ${[...new Set(missing)].join(", ")}`);
  } else printer.warn(`${path} does not exist, so ${member.name} gets no kvd.yaml`);
  return [...texts].map(([file, text]) => ({
    path: join(directory, member.name, file),
    text,
    ifExists: "keep",
  }));
}

/** Returns the top-level keys of a kvd.yaml, except for the level, which a new member gets from the cluster. */
function settingNames(config: string): string[] {
  return config.match(/^(?!(?:initial-)?feature-level:)[\w-]+(?=:)/gm) ?? [];
}

function commonArguments(call: Call): { directory: string; members: readonly Member[]; days: number } {
  const directory = call.flags.text("dir") ?? "";
  if (directory === "") throw argumentError("--dir is required");
  if (call.words.length === 0) throw argumentError("at least one name is required");
  const days = positiveFlag(call, "days", CA_DAYS) ?? DEFAULT_DAYS;
  return { directory, members: parseMembers(call.words), days };
}

function positiveFlag({ flags }: Call, name: string, max: number): number | undefined {
  const value = flags.integer(name);
  if (value === undefined || (value >= 1 && value <= max)) return value;
  throw argumentError(`--${name} must be between 1 and ${max}`);
}

function checkHasHost({ name, hosts }: Member): void {
  if (hosts.length === 0) throw argumentError(`the member ${name} needs a host, as in ${name}=10.0.0.1`);
}

function pairFiles(path: string, { cert, key }: KeyPair, ifExists?: "replace"): OutputFile[] {
  return [
    { path: `${path}.key`, text: key, ifExists },
    { path: `${path}.crt`, text: cert, ifExists },
  ];
}

function readText(path: string): string {
  return readUserFile(path).toString();
}

/** Adds the names of the files to any error of `parse`. */
async function reading<T>(files: string, parse: () => T | Promise<T>): Promise<T> {
  try {
    return await parse();
  } catch (cause) {
    if (cause instanceof KvctlError) throw cause;
    throw new KvctlError("E_FILE", `Error:  cannot use ${files}: ${messageOf(cause)}`, { cause });
  }
}

function dateOf(date: Date): string {
  return date.toISOString().slice(0, "YYYY-MM-DD".length);
}
