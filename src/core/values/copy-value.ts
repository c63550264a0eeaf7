/**
 * A deep copy of plain objects, arrays, maps, sets and what `copyLeaf` copies. Instances of other classes are shared, because a copy
 * would lose their private fields, which `structuredClone` does silently.
 */
export function copyValue<Value>(value: Value): Value {
  return copy(value, new Map()) as Value
}

function copy(value: unknown, copies: Map<object, unknown>): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (copies.has(value)) return copies.get(value)
  const remember = <Copy>(clone: Copy): Copy => {
    copies.set(value, clone)
    return clone
  }
  const prototype: object | null = Object.getPrototypeOf(value)
  if (prototype === Map.prototype) {
    const map = remember(new Map<unknown, unknown>())
    for (const [key, item] of value as typeof map) map.set(copy(key, copies), copy(item, copies))
    return map
  }
  if (prototype === Set.prototype) {
    const set = remember(new Set<unknown>())
    for (const item of value as typeof set) set.add(copy(item, copies))
    return set
  }
  const isArray = prototype === Array.prototype
  if (!isArray && prototype !== null && prototype !== Object.prototype)
    return remember(copyLeaf(value) ?? value)
  const clone: object = remember(
    isArray ? new Array((value as []).length) : Object.create(prototype),
  )
  for (const [key, item] of Object.entries(value)) {
    // Not an assignment: the key may be `__proto__`.
    const field = { writable: true, enumerable: true, configurable: true }
    Object.defineProperty(clone, key, { ...field, value: copy(item, copies) })
  }
  return clone
}

/** Copies a mutable built-in object without members of its own, such as a date or bytes. `undefined` for any other. */
export function copyLeaf(value: object): object | undefined {
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype === Date.prototype) return new Date(value as Date)
  if (prototype === RegExp.prototype) return new RegExp(value as RegExp)
  if (prototype === URL.prototype) return new URL((value as URL).href)
  if (prototype === URLSearchParams.prototype) return new URLSearchParams(`${value}`)
  if (prototype === ArrayBuffer.prototype) return (value as ArrayBuffer).slice(0)
  if (value instanceof DataView)
    return new DataView(value.buffer.slice(0), value.byteOffset, value.byteLength)
  // Not `value.slice()`: that of a Buffer shares its memory.
  return ArrayBuffer.isView(value) ? Uint8Array.prototype.slice.call(value) : undefined
}
