// Hides the secrets in settings, for log output and /debug/vars.

const HIDDEN = "***";

/** The names of flags and variables that may hold a secret. etcd container images pass passwords to their scripts this way. */
export const SECRET_NAME: RegExp = /pass|secret|token|credential/i;

/** Hides the user and password of a URL. A password may be unescaped, and a proxy's URL may lack the scheme. */
export function withoutUserinfo(value: string): string {
  return value.replace(/^([a-z]+:\/\/)?.*@/is, `$1${HIDDEN}@`);
}

/** Returns kvd's arguments with their secrets hidden. */
export function withoutSecrets(args: readonly string[]): string[] {
  return args.map((argument, at) => {
    if (isSecretFlag(args[at - 1] ?? "")) return HIDDEN;
    const [, flag, value] = /^(--?[\w-]+)=(.*)$/s.exec(argument) ?? [];
    if (flag === undefined || value === undefined) return withoutUserinfo(argument);
    return `${flag}=${isSecretFlag(flag) ? HIDDEN : withoutUserinfo(value)}`;
  });
}

/** Whether an argument is just the name of a flag with a secret value. The path of a discovery URL is its token. */
function isSecretFlag(argument: string): boolean {
  return /^--?discovery$/.test(argument) || (/^--?[\w-]+$/.test(argument) && SECRET_NAME.test(argument));
}
