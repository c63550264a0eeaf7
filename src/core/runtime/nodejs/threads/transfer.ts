/**
 * Values and errors on their way between a handler's thread and the main thread. Structured clone alone turns a `Buffer` into a
 * `Uint8Array`, refuses URLs and the values of `Temporal`, and drops the name, code and fields of an error.
 */
import { boundedDetails } from '../../../errors/bounded-details.ts'
import {
  describedAs,
  describeError,
  type ErrorDescription,
} from '../../../errors/describe-error.ts'
import {
  CancelledError,
  ClosedError,
  DeadlineExceededError,
  HoldfastError,
  isHoldfastError,
  LeaseLostError,
  type Outcome,
} from '../../../errors/errors.ts'
import { withoutInstances } from '../../../values/instances.ts'
import { isPlainObject, kinds } from '../../../values/json/kinds.ts'

type Placeholder =
  | { readonly type: 'Buffer'; readonly bytes: Uint8Array }
  | { readonly type: 'text'; readonly kind: string; readonly text: string }
  | { readonly type: 'function' | 'symbol' | 'promise' }

export interface PackedValue {
  readonly value: unknown
  /** The placeholders within `value`. Structured clone keeps their identity. */
  readonly specials: ReadonlySet<Placeholder>
}

export function packValue(
  value: unknown,
  placeholderOf: (member: unknown) => Placeholder | undefined = toPlaceholder,
): PackedValue {
  const specials = new Set<Placeholder>()
  const packed = deepCopy(value, (member) => {
    const special = placeholderOf(member)
    if (special !== undefined) specials.add(special)
    return special
  })
  return { value: packed, specials }
}

/** The methods of an instance do not cross threads, so it gets its stored form here. One that remains cannot be stored. */
export const packResult = (result: unknown): PackedValue =>
  packValue(withoutInstances('the result', result), (member) =>
    tagOf(member) === 'Object' && !isPlainObject(member as object)
      ? { type: 'function' }
      : toPlaceholder(member),
  )

/** A value that cannot cross threads arrives as a stand-in of its type, so that storing it fails as it does in the main thread. */
export function unpackValue({ value, specials }: PackedValue): unknown {
  if (specials.size === 0) return value
  return deepCopy(value, (member) => {
    const special = member as Placeholder
    if (!specials.has(special)) return undefined
    if (special.type === 'Buffer') return Buffer.from(special.bytes.buffer)
    if (special.type === 'text') {
      const { fromJson, fromContent } = kinds.get(special.kind) ?? {}
      return (fromJson ?? fromContent)?.(special.text as never)
    }
    if (special.type === 'symbol') return Symbol()
    if (special.type === 'promise') return Promise.resolve()
    return () => {
      throw new TypeError('a function cannot be passed to another thread')
    }
  })
}

/** @returns the type of the first member that cannot be stored. */
export const unstorableTypeOf = ({ specials }: PackedValue): string | undefined =>
  [...specials].find(({ type }) => type !== 'Buffer' && type !== 'text')?.type

const tagOf = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1)

function toPlaceholder(value: unknown): Placeholder | undefined {
  if (typeof value === 'function') return { type: 'function' }
  if (typeof value === 'symbol') return { type: 'symbol' }
  if (Buffer.isBuffer(value)) return { type: 'Buffer', bytes: new Uint8Array(value) }
  const kind = tagOf(value)
  if (/^(URL|Temporal\.)/.test(kind) && kinds.has(kind))
    return { type: 'text', kind, text: `${value}` }
  if (value instanceof Promise) return { type: 'promise' }
  if (ArrayBuffer.isView(value) || clonedTags.has(kind)) return undefined
  try {
    structuredClone(value)
    return undefined
  } catch {
    return { type: 'function' } // a stream, a generator or a weak collection
  }
}

const clonedTags = new Set(['Object', 'Array', 'Map', 'Set', 'Date', 'RegExp', 'ArrayBuffer'])

/** Copies objects, arrays, maps and sets, with their cycles. @param replace gives `undefined` to keep a member. */
function deepCopy(root: unknown, replace: (member: unknown) => unknown): unknown {
  const copies = new Map<unknown, unknown>()
  const remember = <Copy>(value: unknown, target: Copy): Copy => {
    copies.set(value, target)
    return target
  }
  function copy(value: unknown): unknown {
    const type = typeof value
    if (value === null || (type !== 'object' && type !== 'function' && type !== 'symbol'))
      return value
    if (copies.has(value)) return copies.get(value)
    const replacement = replace(value)
    if (replacement !== undefined) return remember(value, replacement)
    if (value instanceof Map) {
      const map = remember(value, new Map())
      for (const [key, member] of value) map.set(copy(key), copy(member))
      return map
    }
    if (value instanceof Set) {
      const set = remember(value, new Set())
      for (const member of value) set.add(copy(member))
      return set
    }
    if (Array.isArray(value)) {
      const list = remember(value, new Array<unknown>(value.length))
      value.forEach((member, index) => {
        list[index] = copy(member)
      })
      return list
    }
    if (tagOf(value) !== 'Object') return value
    // Without a prototype, `__proto__` is an ordinary key.
    const fields: Record<string, unknown> = remember(value, Object.create(null))
    for (const [key, member] of Object.entries(value as object)) fields[key] = copy(member)
    return Object.setPrototypeOf(fields, Object.prototype)
  }
  return copy(root)
}

export interface PackedError {
  readonly description: ErrorDescription
  /** Its own numbers and booleans, such as `status`. */
  readonly fields: Readonly<Record<string, unknown>>
  /** A thrown object that is no error, if it has such fields. */
  readonly object?: PackedValue
  /** Set only for a Holdfast error. */
  readonly outcome?: Outcome
  readonly details?: Readonly<Record<string, unknown>>
}

/** Never throws. */
export function packError(thrown: unknown): PackedError {
  const description = describeError(thrown)
  if (isHoldfastError(thrown))
    return { description, fields: {}, outcome: thrown.outcome, ...boundedDetails(thrown, 8_192) }
  if (typeof thrown !== 'object' || thrown === null) return { description, fields: {} }
  try {
    const kept = Object.entries(thrown).filter(
      ([name, value]) => name !== '__proto__' && ['number', 'boolean'].includes(typeof value),
    )
    const isWhole = description.name === undefined && kept.length > 0
    const fields = Object.fromEntries(kept)
    return { description, fields, ...(isWhole && { object: packValue({ ...thrown }) }) }
  } catch {
    return { description, fields: {} } // a getter or a proxy threw; the description is still of use
  }
}

/** The reasons of a handler's signal. */
const classes = { CancelledError, ClosedError, DeadlineExceededError, LeaseLostError }

/** @returns a value that is described, stored and retried as the original is. */
export function unpackError(packed: PackedError): unknown {
  const { description, fields, object, outcome, details = {} } = packed
  const { name, message, code = '' } = description
  if (object !== undefined) return unpackValue(object)
  // The thrown value was not an `Error`.
  if (name === undefined)
    return restoreProperties(
      Object.create({ [describedAs]: message, toString: () => message }),
      description,
    )
  if (outcome === undefined)
    return Object.assign(restoreProperties(new Error(message), description), fields)
  const error = new HoldfastError(code, outcome, message, { details })
  if (Object.hasOwn(classes, name))
    Object.setPrototypeOf(error, classes[name as keyof typeof classes].prototype)
  return restoreProperties(error, description)
}

function restoreProperties<Target extends object>(
  target: Target,
  description: ErrorDescription,
): Target {
  const { name, message, code, stack = '', cause, errors } = description
  const unpackNested = (nested: ErrorDescription): unknown =>
    unpackError({ description: nested, fields: {} })
  const properties = {
    name,
    code,
    stack: name && `${name}: ${message}\n${stack}`,
    cause: cause && unpackNested(cause),
    errors: errors?.map(unpackNested),
  }
  for (const [key, value] of Object.entries(properties)) {
    if (value !== undefined)
      Object.defineProperty(target, key, { value, writable: true, configurable: true })
  }
  return target
}
