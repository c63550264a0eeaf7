/**
 * How an instance of a class is stored: as its `toJSON()`, or else as its own fields. Its functions are behaviour, and are dropped.
 */
import { isPlainObject, kindNameOf, kinds } from './json/kinds.ts'
import { depthMax, nestingError } from './nesting.ts'

export interface WithToJson {
  toJSON(key: string): unknown
}

export const hasToJson = (value: object | bigint): value is WithToJson =>
  typeof (value as Partial<WithToJson>).toJSON === 'function'

export const isBoxedPrimitive = (name: string): boolean =>
  /^(Number|String|Boolean|BigInt)$/.test(name)

/** Whether the fields of an instance are not its content: an error, or an object that has only methods to reach its state. */
export function hidesContent(name: string, value: object): boolean {
  if (name === 'Error' || name === 'Promise') return true
  if (Object.keys(value).length > 0 || isPlainObject(value)) return false
  let prototype: object = Object.getPrototypeOf(value)
  for (; Object.getPrototypeOf(prototype) !== null; prototype = Object.getPrototypeOf(prototype)) {
    if (Reflect.ownKeys(prototype).some((key) => key !== 'constructor')) return true
  }
  return false
}

const isBehaviour = (value: unknown): boolean =>
  typeof value === 'function' || typeof value === 'symbol'

/**
 * A copy in which instances have their stored form, for encodings that keep cycles and repeated references. What would lose
 * content stays as it is, so that the encoding refuses it.
 * @throws {InvalidArgumentError} it is nested too deeply. An error of a getter or of `toJSON` passes unchanged.
 */
export function withoutInstances(subject: string, root: unknown): unknown {
  const copies = new Map<object, unknown>()

  function copy(value: unknown, key: string, depth: number, isInInstance: boolean): unknown {
    if (isInInstance && isBehaviour(value)) return undefined
    if (typeof value !== 'object' || value === null) return value
    if (copies.has(value)) return copies.get(value)
    if (depth > depthMax) throw nestingError(subject)
    const name = kindNameOf(value)
    if (kinds.get(name)?.fromJson || !hasToJson(value))
      return copyMembers(value, depth + 1, isInInstance)
    const json = value.toJSON(key)
    const converted =
      json === value ? copyMembers(value, depth + 1, true) : copy(json, key, depth + 1, true)
    copies.set(value, converted)
    return converted
  }

  function copyMembers(value: object, depth: number, isInInstance: boolean): unknown {
    const name = kindNameOf(value)
    const next = (member: unknown): unknown => copy(member, '', depth, isInInstance)
    if (name === 'Map') {
      const map = remember(value, new Map())
      for (const [key, member] of value as Map<unknown, unknown>) map.set(next(key), next(member))
      return map
    }
    if (name === 'Set') {
      const set = remember(value, new Set())
      for (const member of value as Set<unknown>) set.add(next(member))
      return set
    }
    if (Array.isArray(value)) {
      const list = remember(value, new Array<unknown>(value.length))
      value.forEach((member, index) => {
        list[index] = copy(member, `${index}`, depth, isInInstance)
      })
      return list
    }
    if (kinds.has(name) || isBoxedPrimitive(name) || hidesContent(name, value)) return value
    const dropsBehaviour = isInInstance || !isPlainObject(value)
    // Without a prototype, `__proto__` is an ordinary key.
    const fields: Record<string, unknown> = remember(value, Object.create(null))
    for (const [key, member] of Object.entries(value)) {
      if (dropsBehaviour && isBehaviour(member)) continue
      fields[key] = copy(member, key, depth, dropsBehaviour)
    }
    return Object.setPrototypeOf(fields, Object.getPrototypeOf(value) && Object.prototype)
  }

  function remember<Copy>(value: object, target: Copy): Copy {
    copies.set(value, target)
    return target
  }

  return copy(root, '', 0, false)
}
