/**
 * Open operations with equal inputs are equivalent: the earlier one fits wherever the later one does. The search therefore
 * tries the later one only after placing the earlier, and skips their permutations.
 */

/** Returns, for each input, the index of the previous equal input, or -1. */
export function findEquivalents(inputs: readonly unknown[]): Int32Array {
  const last = new Map<string, number>()
  return Int32Array.from(inputs, (input, index) => {
    const name = inputKey(input)
    if (name === undefined) return -1
    const before = last.get(name) ?? -1
    last.set(name, index)
    return before
  })
}

/** Returns a key that only equal inputs share, or `undefined` if the input is not plain data. */
function inputKey(input: unknown): string | undefined {
  if (typeof input === 'function' || typeof input === 'symbol') return undefined
  if (typeof input !== 'object' || input === null) {
    const text = Object.is(input, -0) ? '-0' : String(input)
    return `${typeof input} ${text.length} ${text}`
  }
  if (Object.getPrototypeOf(input) !== Object.prototype) return undefined
  let name = '{'
  for (const [key, value] of Object.entries(input)) {
    const part = inputKey(value)
    if (part === undefined) return undefined
    name += `${key.length} ${key} ${part},`
  }
  return `${name}}`
}
