/**
 * Equality of options: plain objects and lists by value, functions and objects of a class by identity.
 */

/** @returns the path of the first difference, `retry.attemptsMax`, or `undefined` if they are the same. */
export function firstDifference(a: unknown, b: unknown, path = ''): string | undefined {
  if (Object.is(a, b)) return undefined
  if (!isPlain(a) || !isPlain(b)) return path === '' ? 'options' : path
  const names = new Set([...Object.keys(a), ...Object.keys(b)])
  for (const name of names) {
    const childPath = path === '' ? name : `${path}.${name}`
    const difference = firstDifference(a[name], b[name], childPath)
    if (difference !== undefined) return difference
  }
  return undefined
}

function isPlain(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false
  const prototype = Object.getPrototypeOf(value)
  return prototype === Object.prototype || prototype === Array.prototype || prototype === null
}
