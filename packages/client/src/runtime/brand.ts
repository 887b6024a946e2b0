// Lets several copies of this library work together. Bundlers such as Next.js load one copy per layer, and the
// application shares a Client among them. Each copy has its own classes and module state.

/** Makes `instanceof type` accept the instances of every copy's class `name`. Subclasses keep the usual check. */
export function brand(type: { readonly prototype: object }, name: string): void {
  const symbol = Symbol.for(`@kv/client.${name}`);
  Object.defineProperty(type.prototype, symbol, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    configurable: true,
    value(this: unknown, value: unknown): boolean {
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === "object" && value !== null && symbol in (Object.getPrototypeOf(value) ?? {});
    },
  });
}

/**
 * Returns the module state that all copies share under `name`, which is the first copy's `initial`. The copies can be
 * different versions, so choose a new name if the shape of the state changes.
 */
export function shared<T extends object>(name: string, initial: T): T {
  const key = Symbol.for(`@kv/client.${name}`);
  Reflect.defineProperty(globalThis, key, { value: initial }); // This has no effect if the property exists.
  return Reflect.get(globalThis, key) ?? initial;
}
