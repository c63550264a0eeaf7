/**
 * Turns a value into the text that `JSON.stringify` gives, and the annotations that restore it. Releases up to 0.6 read only
 * the text.
 *
 * Plain JSON goes straight to `JSON.stringify`. Any other value goes through the `Encoder`, which yields two results for each
 * part: it returns the JSON, and leaves the annotation in its field `annotation`, to save an object for each part. An
 * annotation is a kind's name if the JSON holds the whole value, as with a `Date`. It also has the content if JSON would lose
 * it, as with a `Map`. For an object or a list, it has those of the members.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { InvalidArgumentError, isHoldfastError } from '../../errors/errors.ts'
import { hasToJson, hidesContent, isBoxedPrimitive, type WithToJson } from '../instances.ts'
import { depthMax, isStackOverflow, nestingError } from '../nesting.ts'
import { type Annotation, type Members, withWildcard } from './annotations.ts'
import {
  bigintDigitsMax,
  isJsonNumber,
  isPlainObject,
  type Kind,
  kindNameOf,
  kinds,
} from './kinds.ts'

export interface EncodedJson {
  readonly text: string
  /** The annotations as JSON. Absent for plain JSON. */
  readonly types?: string | undefined
}

export const encodedLength = ({ text, types = '' }: EncodedJson): number =>
  text.length + types.length

export interface EncodeOptions {
  /** Other programs read the text, so whatever it does not hold is refused. */
  readonly isForOthers?: boolean
  /** The reader needs the value itself, so an instance of a class is refused, and so is an object without a prototype. */
  readonly isExact?: boolean
  /** The JSON of a bigint. Default: its digits as a string, or a refusal if `isForOthers`. */
  readonly bigintJson?: (digits: string) => unknown
}

/** Deeper values take the slow way, which finds cycles. */
const plainDepthMax = 32
/** An object with so many annotated members is probably a dictionary. */
const wildcardMembersMin = 16

/**
 * @param subject for messages: `payload of queue "orders"`.
 * @returns `undefined` for `undefined`.
 * @throws {InvalidArgumentError} a part would be lost, or the value is circular or nested too deeply.
 */
export function encodeJson(
  subject: string,
  value: unknown,
  options?: EncodeOptions,
): EncodedJson | undefined {
  if (value === undefined) return undefined
  try {
    if (!options?.isExact && isPlainJson(value)) return { text: JSON.stringify(value) }
    const encoder = new Encoder(subject, options)
    const json = encoder.encode(value, '')
    if (json === undefined) return undefined
    const { annotation } = encoder
    return { text: JSON.stringify(json), types: annotation && JSON.stringify(annotation) }
  } catch (cause) {
    if (isHoldfastError(cause) && cause.code === 'invalid-argument') throw cause
    if (isStackOverflow(cause)) throw nestingError(subject)
    throw new InvalidArgumentError(`${subject} cannot be encoded: ${errorMessage(cause)}`, {
      cause,
    })
  }
}

/**
 * JSON for other programs, in which a `Date` is ISO text.
 * @throws {InvalidArgumentError} JSON would drop a part, such as the entries of a `Map`.
 */
export const jsonForOthers = (subject: string, value: unknown): string | undefined =>
  encodeJson(subject, value, { isForOthers: true })?.text

/** @throws {InvalidArgumentError} as `jsonForOthers`. */
export function requireJsonForOthers(subject: string, value: unknown): void {
  if (!isPlainJson(value)) jsonForOthers(subject, value)
}

/** Whether the value comes back from JSON as it is, apart from members that are `undefined`. It allocates nothing. */
export function isPlainJson(value: unknown, levels: number = plainDepthMax): boolean {
  if (typeof value === 'number') return isJsonNumber(value)
  if (typeof value !== 'object') return typeof value === 'string' || typeof value === 'boolean'
  if (value === null) return true
  if (levels === 0 || hasToJson(value)) return false
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index += 1) {
      if (!isPlainJson(value[index], levels - 1)) return false
    }
    return true
  }
  if (!isPlainObject(value)) return false
  for (const key in value) {
    const member = (value as Record<string, unknown>)[key]
    if (typeof member === 'string' || typeof member === 'boolean' || member === undefined) continue
    if (!isPlainJson(member, levels - 1)) return false
  }
  return true
}

/**
 * What `JSON.parse(JSON.stringify(value))` gives, in a fraction of the time.
 * @returns `undefined` unless the value is plain JSON.
 */
export function copyPlainJson(value: unknown, levels: number = plainDepthMax): unknown {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return value
  if (typeof value === 'number') return isJsonNumber(value) ? value : undefined
  if (typeof value !== 'object' || levels === 0 || hasToJson(value)) return undefined
  if (Array.isArray(value)) {
    const list: unknown[] = []
    for (let index = 0; index < value.length; index += 1) {
      const element = copyPlainJson(value[index], levels - 1)
      if (element === undefined) return undefined
      list.push(element)
    }
    return list
  }
  if (!isPlainObject(value)) return undefined
  const object: Record<string, unknown> = {}
  for (const key of Object.keys(value)) {
    const given = (value as typeof object)[key]
    if (given === undefined) continue
    const member = copyPlainJson(given, levels - 1)
    // An assignment to `__proto__` would set the prototype.
    if (member === undefined || key === '__proto__') return undefined
    object[key] = member
  }
  return object
}

/** Copies a value as JSON, apart from its plain parts, and calls each `toJSON` once. */
class Encoder {
  /** That of the value which was encoded last. */
  annotation: Annotation | undefined
  readonly #subject: string
  readonly #options: EncodeOptions
  readonly #path: (string | number)[] = []
  readonly #ancestors: object[] = []
  /** Above 0 within an instance of a class, whose functions are behaviour and not content. */
  #instances = 0

  constructor(subject: string, options: EncodeOptions = {}) {
    this.#subject = subject
    this.#options = options
  }

  /** @returns `undefined` for what JSON omits. */
  encode(value: unknown, key: string | number): unknown {
    this.annotation = undefined
    switch (typeof value) {
      case 'object':
        return value === null || this.#isPlainPart(value) ? value : this.#object(value, key)
      case 'number':
        if (isJsonNumber(value)) return value
        return this.#withContent('number', value, value === 0 ? 0 : null)
      case 'bigint':
        return this.#bigint(value, key)
      case 'function':
      case 'symbol':
        if (this.#instances > 0) return undefined
        throw this.#refusal(`a ${typeof value}`, 'which cannot be stored; pass plain data')
      default:
        return value
    }
  }

  /** Such a part is shared, so that one date does not cause a copy of a large value. */
  #isPlainPart(value: object): boolean {
    const depth = this.#path.length
    const isWithinLimit = depth + plainDepthMax < depthMax
    return depth > 0 && isWithinLimit && !this.#options.isExact && isPlainJson(value)
  }

  #bigint(value: bigint, key: string | number): unknown {
    const digits = `${value}`
    if (digits.length > bigintDigitsMax)
      throw this.#refusal('a bigint', `which has more than ${bigintDigitsMax} digits`)
    // Many programs define `BigInt.prototype.toJSON`.
    const given: object | bigint = value
    if (hasToJson(given)) {
      const json = given.toJSON(`${key}`)
      if (json !== digits && !this.#options.isForOthers)
        return this.#withContent('bigint', value, json)
      this.annotation = 'bigint'
      return json
    }
    if (this.#options.isForOthers && !this.#options.bigintJson) throw this.#loss('a bigint')
    this.annotation = 'bigint'
    return this.#options.bigintJson?.(digits) ?? digits
  }

  /** @param isConverted it is the result of a `toJSON`, which JSON does not apply twice. */
  #object(value: object, key: string | number, isConverted = false): unknown {
    const isData = Array.isArray(value) || isPlainObject(value)
    const name = isData ? 'Object' : kindNameOf(value)
    if (this.#options.isExact) this.#requireExact(name, value)
    const kind = kinds.get(name)
    if (kind !== undefined && (kind.fromJson || !hasToJson(value)))
      return this.#known(name, kind, value, key)
    if (isData && !hasToJson(value)) return this.#members(value)
    this.#instances += 1
    const json =
      hasToJson(value) && !isConverted ? this.#converted(value, key) : this.#fields(name, value)
    this.#instances -= 1
    return json
  }

  #requireExact(name: string, value: object): void {
    const className = Object.getPrototypeOf(value)?.constructor?.name
    const isKept = name === 'Object' ? !hasToJson(value) : kinds.has(name)
    if (isKept && className === (Array.isArray(value) ? 'Array' : name)) return
    const what = withArticle(className ?? 'Object without a prototype')
    throw this.#refusal(what, 'which would come back changed; use plain data, or the option codec')
  }

  /** A value with a `toJSON`. */
  #converted(value: WithToJson, key: string | number): unknown {
    const result = value.toJSON(`${key}`)
    if (typeof result !== 'object' || result === null) return this.encode(result, key)
    if (result === value) return this.#object(result, key, true)
    this.#enter(value)
    const json = this.#object(result, key, true)
    this.#ancestors.pop()
    return json
  }

  /** An instance without a `toJSON`. It is stored as its fields, unless they are not all of its content. */
  #fields(name: string, value: object): unknown {
    if (isBoxedPrimitive(name)) return this.encode(value.valueOf(), '')
    if (Array.isArray(value) || !hidesContent(name, value)) return this.#members(value)
    const advice = name === 'Promise' ? 'await it' : 'pass plain data, or give its class a toJSON()'
    const what = withArticle((name === 'Object' && value.constructor?.name) || name)
    throw this.#refusal(what, `whose content cannot be stored; ${advice}`)
  }

  /** A built-in of `kinds.ts`. Its JSON stays what `JSON.stringify` gives, and the annotation has whatever that lacks. */
  #known(name: string, kind: Kind, value: object, key: string | number): unknown {
    const hasNumbers = ArrayBuffer.isView(value) && !/^(Big|DataView)/.test(name)
    const withoutMethod = hasNumbers ? value : {}
    const json = hasToJson(value) ? value.toJSON(`${key}`) : withoutMethod
    if (kind.isInJson?.(value as never, json)) {
      this.annotation = name
      return json
    }
    // The program has chosen this form.
    if (this.#options.isForOthers && hasToJson(value) && json !== null) return json
    this.#enter(value)
    this.#withContent(name, value, json)
    this.#ancestors.pop()
    return json
  }

  /** Puts the value's content into the annotation, because `json` does not hold it. @returns `json`. */
  #withContent(name: string, value: unknown, json: unknown): unknown {
    const isHarmless = value === undefined || value === 0
    if (this.#options.isForOthers && !isHarmless) throw this.#loss(describe(name, value))
    const given = kinds.get(name)?.toContent?.(value as never)
    const content = this.encode(given, '')
    this.annotation = this.annotation ? [name, content, this.annotation] : [name, content]
    return json
  }

  #members(value: object): unknown {
    this.#enter(value)
    const isList = Array.isArray(value)
    const json = (isList ? [] : {}) as Record<string | number, unknown>
    const members: Members = {}
    let count = 0
    for (const key of isList ? value.keys() : Object.keys(value)) {
      const given = (value as typeof json)[key]
      this.#path.push(key)
      let member = this.encode(given, key)
      if (member === undefined && isList) member = this.#withContent('undefined', undefined, null)
      this.#path.pop()
      if (member === undefined) continue
      if (key === '__proto__') Object.defineProperty(json, key, { value: member, enumerable: true })
      else json[key] = member
      if (this.annotation === undefined) continue
      members[`.${key}`] = this.annotation
      count += 1
    }
    this.#ancestors.pop()
    if (count === 0) this.annotation = undefined
    else if (isList || count >= wildcardMembersMin) this.annotation = withWildcard(members, json)
    else this.annotation = members
    return json
  }

  #enter(value: object): void {
    if (this.#ancestors.includes(value))
      throw this.#refusal('a circular reference', 'which cannot be stored; remove it')
    if (this.#path.length >= depthMax) throw nestingError(this.#subject)
    this.#ancestors.push(value)
  }

  #loss(what: string): InvalidArgumentError {
    return this.#refusal(what, 'which JSON cannot carry; convert it')
  }

  #refusal(what: string, explanation: string): InvalidArgumentError {
    const path = this.#path
      .map((key) => (typeof key === 'number' ? `[${key}]` : `.${key.slice(0, 60)}`))
      .join('')
      .replace(/^\./, '')
    const problem = path === '' ? `is ${what}` : `has ${what} at ${path}`
    return new InvalidArgumentError(`${this.#subject} ${problem}, ${explanation}`, {
      details: { path },
    })
  }
}

const withArticle = (name: string): string => `${/^[AEIO]/.test(name) ? 'an' : 'a'} ${name}`

function describe(name: string, value: unknown): string {
  if (name === 'number') return `${value}`
  return name === 'Date' ? 'an invalid Date' : withArticle(name)
}
