/**
 * What lets an entry point offer the API of 0.1 without loading it.
 */

/**
 * One function for two signatures. A call is of 0.1 if its first argument has `property`, which a node never has.
 * The current signature comes first in the type, so editors show it and its documentation.
 */
export function byFirstArgument<Both>(
  current: (...values: never[]) => unknown,
  property: string,
  former: (...values: never[]) => unknown,
): Both {
  const either = (...values: never[]): unknown =>
    (Object(values[0])[property] === undefined ? current : former)(...values)
  return Object.defineProperty(either, 'name', { value: current.name }) as Both
}

/** An object whose named methods wait for `open()` and then call the method of the same name. */
export function deferred<Target, Name extends keyof Target>(
  open: () => Promise<Target>,
  names: readonly Name[],
): Pick<Target, Name> {
  const methods = names.map((name) => [
    name,
    async (...values: unknown[]) => {
      const target = await open()
      return Reflect.apply(target[name] as () => unknown, target, values)
    },
  ])
  return Object.fromEntries(methods)
}

export const queueMethods = [
  'send',
  'sendAll',
  'consume',
  'stats',
  'deadLetters',
  'redrive',
] as const
