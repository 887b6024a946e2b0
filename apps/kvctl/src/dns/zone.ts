// Maps registrations to DNS names. A change updates one service, whose records are encoded at its next query.
//
//   /prod/api/a = 10.0.0.1:80    api.prod.DOMAIN          A, SRV
//                                _api._tcp.prod.DOMAIN    SRV
//                                0a000001.addr.DOMAIN     A, as the target of an SRV or NS record

import { isIP, isIPv4 } from "node:net";
import { addressOf } from "@kv/server/internal";
import { addressRecord, hexOf, ipOf, nameServerRecord, serviceRecord, soaRecord } from "./records.ts";

/** Encoded records, in an order that depends only on their contents. */
export interface RecordSet {
  readonly answers: readonly Buffer[];
  readonly additionals: readonly Buffer[];
}

export interface ZoneOptions {
  /** In lower case, without the final dot. */
  readonly domain: string;
  /** The TTL of all records, in seconds. */
  readonly ttl: number;
  /** The IP addresses of this server, for the NS records. */
  readonly addresses: readonly string[];
  /** Called once for a key that is not fully published. */
  readonly warn: (key: string, problem: string) => void;
}

interface Instance {
  readonly host: string;
  readonly port: number;
}

interface Service {
  readonly name: string;
  readonly instances: Map<string, Instance>;
  /** The encoded records by type. */
  readonly records: Map<string, RecordSet>;
}

/** After an outage, registrations without a lease expire together, and return within this time. */
const RECONNECT_GRACE_MS = 10_000;
const NAME_MAX_LENGTH = 253;
const ADDRESS_NAME = /^([\da-f]{8}|[\da-f]{32})\.addr$/;

export const NO_RECORDS: RecordSet = { answers: [], additionals: [] };

/** Returns whether `name`, without a final dot, is a DNS name that resolvers accept. */
export function isDnsName(name: string): boolean {
  return name.length <= NAME_MAX_LENGTH && name.split(".").every(isLabel);
}

/** The names below one domain. */
export class Zone {
  readonly soa: Buffer;
  /** False until the keys have been read. */
  isLoaded = false;
  readonly #options: ZoneOptions;
  readonly #suffix: string;
  readonly #nameServers: RecordSet;
  /** Each service, under both of its names. */
  readonly #services = new Map<string, Service>();
  /** The number of service names below each name. NXDOMAIN would deny those too (RFC 8020). */
  readonly #descendants = new Map<string, number>();
  readonly #problems = new Map<string, string>();
  /** The key of each last instance whose removal is deferred, or null if removals apply immediately. */
  #deferred: Map<Service, string> | null = null;
  #graceTimer: NodeJS.Timeout | undefined;

  constructor(options: ZoneOptions) {
    this.#options = options;
    this.#suffix = `.${options.domain}`;
    this.soa = soaRecord(options.domain, options.ttl);
    this.#nameServers = {
      answers: options.addresses.map((ip) => nameServerRecord(this.#nameOf(ip), options.ttl)),
      additionals: options.addresses.map((ip) => addressRecord(ip, options.ttl, this.#nameOf(ip))),
    };
  }

  /** Returns whether a name is in the domain. */
  covers(name: string): boolean {
    return name.endsWith(this.#suffix) || name === this.#options.domain;
  }

  /** Returns the records of a name in the domain, or null if the name does not exist. */
  lookup(name: string, type: string): RecordSet | null {
    const service = this.#services.get(name);
    if (service !== undefined) {
      // One record type is a valid answer to ANY (RFC 8482).
      if (type === "SRV" || type === "ANY") return this.#records(service, "SRV");
      return name === service.name && (type === "A" || type === "AAAA")
        ? this.#records(service, type)
        : NO_RECORDS;
    }
    const { domain, ttl } = this.#options;
    if (name === domain && type === "NS") return this.#nameServers;
    if (name === domain) return type === "SOA" || type === "ANY" ? only(this.soa) : NO_RECORDS;
    const relative = name.slice(0, -this.#suffix.length);
    const hex = ADDRESS_NAME.exec(relative)?.[1];
    if (hex === undefined) return relative === "addr" || this.#descendants.has(name) ? NO_RECORDS : null;
    const ip = ipOf(hex);
    return type === addressType(ip) || type === "ANY" ? only(addressRecord(ip, ttl)) : NO_RECORDS;
  }

  /** Applies a key's value, or its removal. `key` is relative to the directory, such as `/web/a`. */
  update(key: string, value: string | null): void {
    const name = this.#serviceName(key);
    const instance = value === null ? null : instanceOf(value);
    const problem = value === null ? null : problemOf(name, instance);
    if (problem === null) this.#problems.delete(key);
    else if (this.#problems.get(key) !== problem) {
      this.#problems.set(key, problem);
      this.#options.warn(key, problem);
    }
    if (name === null) return;
    const service = this.#services.get(name);
    if (instance !== null) this.#add(service ?? this.#create(name), key, instance);
    else if (service?.instances.has(key) === true) this.#remove(service, key);
  }

  /** From a disconnection until shortly after the reconnection, every service keeps its last instance. */
  setConnected(isConnected: boolean): void {
    clearTimeout(this.#graceTimer);
    const deferred = this.#deferred;
    if (!isConnected) this.#deferred ??= new Map();
    else if (deferred !== null) {
      this.#graceTimer = setTimeout(() => {
        this.#deferred = null;
        for (const [service, key] of deferred) this.#remove(service, key);
      }, RECONNECT_GRACE_MS).unref();
    }
  }

  #nameOf(ip: string): string {
    return `${hexOf(ip)}.addr${this.#suffix}`;
  }

  #serviceName(key: string): string | null {
    const labels = key.split("/").slice(1, -1).toReversed();
    const relative = labels.join(".").toLowerCase();
    const name = relative + this.#suffix;
    return labels.every(isLabel) && isDnsName(name) && !ADDRESS_NAME.test(relative) ? name : null;
  }

  #create(name: string): Service {
    const service: Service = { name, instances: new Map(), records: new Map() };
    this.#index(service, 1);
    return service;
  }

  #add(service: Service, key: string, instance: Instance): void {
    if (this.#deferred?.delete(service) === true) service.instances.clear();
    service.instances.set(key, instance);
    service.records.clear();
  }

  #remove(service: Service, key: string): void {
    if (service.instances.size > 1) {
      service.instances.delete(key);
      service.records.clear();
    } else if (this.#deferred === null) this.#index(service, -1);
    else this.#deferred.set(service, key);
  }

  /** Adds or removes a service's names. */
  #index(service: Service, change: 1 | -1): void {
    for (let name of [service.name, `_${service.name.replace(".", "._tcp.")}`]) {
      if (change === 1) this.#services.set(name, service);
      else this.#services.delete(name);
      while ((name = name.slice(name.indexOf(".") + 1)) !== this.#options.domain) {
        const count = (this.#descendants.get(name) ?? 0) + change;
        if (count === 0) this.#descendants.delete(name);
        else this.#descendants.set(name, count);
      }
    }
  }

  #records(service: Service, type: "A" | "AAAA" | "SRV"): RecordSet {
    let records = service.records.get(type);
    if (records === undefined) service.records.set(type, (records = this.#encode(service, type)));
    return records;
  }

  #encode({ instances }: Service, type: "A" | "AAAA" | "SRV"): RecordSet {
    const { ttl } = this.#options;
    const answers: Buffer[] = [];
    const additionals: Buffer[] = [];
    for (const { host, port } of instances.values()) {
      const isAddress = isIP(host) !== 0;
      if (type === "SRV") {
        const target = isAddress ? this.#nameOf(host) : host;
        answers.push(serviceRecord(target, port, ttl));
        if (isAddress) additionals.push(addressRecord(host, ttl, target));
      } else if (isAddress && type === addressType(host)) answers.push(addressRecord(host, ttl));
    }
    return { answers: distinct(answers), additionals: distinct(additionals) };
  }
}

function isLabel(label: string): boolean {
  return /^[\w-]{1,63}$/.test(label);
}

/** Parses `HOST:PORT`. Returns null unless DNS can represent the host. */
export function instanceOf(value: string): Instance | null {
  const address = addressOf(value);
  if (address === null) return null;
  const colon = address.lastIndexOf(":");
  const port = Number(address.slice(colon + 1));
  if (address.startsWith("[")) {
    // The URL parser normalizes an embedded IPv4 address, and rejects a zone ID, which a record cannot hold.
    const host = URL.parse(`http://${address}`)?.hostname.slice(1, -1);
    return host === undefined ? null : { host, port };
  }
  const host = address.slice(0, colon).replace(/\.$/, "").toLowerCase();
  return (/^[\d.]+$/.test(host) ? isIPv4(host) : isDnsName(host)) ? { host, port } : null;
}

function problemOf(name: string | null, instance: Instance | null): string | null {
  if (name === null)
    return "is skipped: expected SERVICE/INSTANCE, where SERVICE has only letters, digits, - and _";
  if (instance === null) return "is skipped: the value is not HOST:PORT";
  return isIP(instance.host) === 0 ? "has only an SRV record, because its host is not an IP address" : null;
}

function addressType(ip: string): "A" | "AAAA" {
  return isIPv4(ip) ? "A" : "AAAA";
}

function only(record: Buffer): RecordSet {
  return { answers: [record], additionals: [] };
}

function distinct(records: readonly Buffer[]): readonly Buffer[] {
  const sorted = records.toSorted((a, b) => a.compare(b));
  return sorted.filter((record, at) => sorted[at + 1]?.equals(record) !== true);
}
