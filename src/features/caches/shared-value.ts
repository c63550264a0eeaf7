/**
 * Prepares a value for many callers. Its plain parts are frozen and shared. Freezing does not protect a `Date`, a `Map` or bytes,
 * so each caller gets copies of those, and of the objects on the paths to them.
 */
import { copyLeaf } from '../../core/values/copy-value.ts'
import { isPlainObject } from '../../core/values/json/kinds.ts'
import { depthMax } from '../../core/values/nesting.ts'

type Copier = () => unknown

/** A small value is walked without a `Set`, which costs more than the walk. A cycle makes it large. */
const unhashedMax = 64

/**
 * @returns a function for copies, which later changes of `value` do not affect. `frozen`: none are needed. `opaque`: it holds an
 * instance of a class, or mutable parts beside repeated references, and is left as it is.
 */
export function shareValue(value: unknown): Copier | 'frozen' | 'opaque' {
  const toFreeze: object[] = []
  let count = 0
  let seen: Set<object> | undefined
  let hasRepeats = false
  let isOpaque = false

  function copierOf(part: unknown, depth: number): Copier | undefined {
    if (typeof part !== 'object' || part === null || isOpaque) return undefined
    count += 1
    if (count > unhashedMax) seen ??= new Set()
    if (seen?.has(part)) {
      hasRepeats = true
      return undefined
    }
    seen?.add(part)
    isOpaque = depth > depthMax
    if (Array.isArray(part) || isPlainObject(part)) return membersCopier(part, depth)
    const prototype: unknown = Object.getPrototypeOf(part)
    if (prototype === Map.prototype || prototype === Set.prototype) {
      const members = [...(part as Iterable<never>)]
      const copy = (copierOf(members, depth + 1) ?? (() => members)) as () => never[]
      return prototype === Map.prototype ? () => new Map(copy()) : () => new Set(copy())
    }
    const original = copyLeaf(part)
    if (original !== undefined) return () => copyLeaf(original)
    isOpaque = true
    return undefined
  }

  function membersCopier(holder: object, depth: number): Copier | undefined {
    let copiers: [key: string | number, copy: Copier][] | undefined
    for (const key of Array.isArray(holder) ? holder.keys() : Object.keys(holder)) {
      const copy = copierOf(Reflect.get(holder, key), depth + 1)
      if (copy === undefined) continue
      copiers ??= []
      copiers.push([key, copy])
    }
    if (copiers === undefined) return void toFreeze.push(holder)
    const original = shallowCopy(holder)
    return () => {
      const clone = shallowCopy(original)
      for (const [key, copy] of copiers) clone[key] = copy()
      return clone
    }
  }

  const copier = copierOf(value, 0)
  if (isOpaque || (hasRepeats && copier !== undefined)) return 'opaque'
  for (const object of toFreeze) Object.freeze(object)
  return copier ?? 'frozen'
}

const shallowCopy = (holder: object) =>
  (Array.isArray(holder) ? holder.slice() : { ...holder }) as Record<string | number, unknown>
