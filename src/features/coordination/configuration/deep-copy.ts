/**
 * A deep copy of a configuration value, so that no reader can change what another sees. A schema may have made instances of
 * its own classes: those cannot be copied safely, and are shared.
 */
import { copyLeaf } from '../../../core/values/copy-value.ts'

export function deepCopy<Value>(value: Value): Value {
  return copyUnknown(value) as Value
}

function copyUnknown(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(copyUnknown)
  if (value instanceof Set) return new Set(Array.from(value, copyUnknown))
  if (value instanceof Map)
    return new Map(Array.from(value, ([key, part]) => [copyUnknown(key), copyUnknown(part)]))
  const prototype: unknown = Object.getPrototypeOf(value)
  // Not a comparison with `Object.prototype`: values also come from other realms, such as Jest's.
  if (prototype !== null && Object.getPrototypeOf(prototype) !== null)
    return copyLeaf(value) ?? value
  const copy: Record<string, unknown> = { ...value }
  for (const key of Object.keys(copy)) copy[key] = copyUnknown(copy[key])
  return copy
}
