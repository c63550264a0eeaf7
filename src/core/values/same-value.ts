/**
 * Whether two decoded values are the same. The order of properties, and of the members of a `Map` or `Set` with primitive keys,
 * does not matter; a property that is `undefined` equals an absent one.
 */

export function isSameValue(
  left: unknown,
  right: unknown,
  seen: Map<object, unknown> = new Map(),
): boolean {
  if (typeof left !== 'object' || typeof right !== 'object' || left === null || right === null) {
    return left === right || Object.is(left, right)
  }
  if (seen.get(left) === right) return true // a cycle
  seen.set(left, right)
  const kind = Object.prototype.toString.call(left)
  if (kind !== Object.prototype.toString.call(right)) return false
  if (kind === '[object Object]') {
    const [a, b] = [left, right] as Record<string, unknown>[] as [
      Record<string, unknown>,
      Record<string, unknown>,
    ]
    return [...Object.keys(a), ...Object.keys(b).filter((key) => !(key in a))].every((key) =>
      isSameValue(a[key], b[key], seen),
    )
  }
  const a = membersOf(left)
  const b = membersOf(right)
  return a.length === b.length && a.every((member, index) => isSameValue(member, b[index], seen))
}

function membersOf(value: object): readonly unknown[] {
  if (Array.isArray(value)) return Array.from(value)
  if (value instanceof Date) return [value.getTime()]
  if (value instanceof Map || value instanceof Set) {
    const order = ([key]: readonly unknown[]): string =>
      typeof key === 'object' ? '' : String(key)
    return [...value.entries()].sort((a, b) =>
      order(a) < order(b) ? -1 : Number(order(a) > order(b)),
    )
  }
  if (value instanceof ArrayBuffer) return [...new Uint8Array(value)]
  if (ArrayBuffer.isView(value))
    return [...new Uint8Array(value.buffer, value.byteOffset, value.byteLength)]
  return [String(value)] // a RegExp, a URL or a boxed primitive
}
