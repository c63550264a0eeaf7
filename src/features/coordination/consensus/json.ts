/**
 * JSON without loss. A `Map` or a `Date` would work until the first snapshot, and then differ between the members.
 */
import { InvalidArgumentError, isHoldfastError } from '../../../core/errors/errors.ts'
import { shownType } from '../../../core/options/arguments.ts'

/** A property that is `undefined` is left out. @throws {InvalidArgumentError} anything else would not come back. */
export function exactJson(subject: string, value: unknown): string {
  return guardStringify(subject, () => {
    requireJson(subject, value)
    return JSON.stringify(value)
  })
}

/** @throws {InvalidArgumentError} also where `write` runs out of stack or exceeds the longest string. */
export function guardStringify(subject: string, write: () => string): string {
  try {
    return write()
  } catch (cause) {
    if (isHoldfastError(cause)) throw cause
    throw new InvalidArgumentError(`${subject} is circular or too large; expected JSON`, { cause })
  }
}

function requireJson(subject: string, value: unknown): void {
  if (!isContainer(subject, value)) return
  if (Array.isArray(value)) for (const item of value) requireJson(subject, item)
  else for (const part of Object.values(value)) if (part !== undefined) requireJson(subject, part)
}

/** @returns `true` for an array or a plain object. @throws {InvalidArgumentError} it is no other value of JSON either. */
export function isContainer(subject: string, value: unknown): value is object {
  const type = typeof value
  if (value === null || type === 'string' || type === 'boolean' || Number.isFinite(value))
    return false
  if (Array.isArray(value)) return true
  if (type !== 'object')
    throw new InvalidArgumentError(`${subject} holds ${shownType(value)}; expected JSON`)
  const prototype = Object.getPrototypeOf(value)
  if (prototype === null || isRootPrototype(prototype)) return true
  const kind = Object.hasOwn(prototype, 'constructor') ? prototype.constructor?.name : undefined
  throw new InvalidArgumentError(
    kind
      ? `${subject} holds a ${kind}; expected JSON`
      : `${subject} holds an object with a prototype of its own, as after an assignment to the key "__proto__"; expected JSON. Give such keys a prefix`,
  )
}

/** `Object.prototype` of any realm, or an empty object that takes its place. */
function isRootPrototype(prototype: object): boolean {
  if (prototype === Object.prototype) return true
  if (Object.getPrototypeOf(prototype) !== null) return false
  return prototype.constructor?.name === 'Object' || Reflect.ownKeys(prototype).length === 0
}
