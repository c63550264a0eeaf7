/**
 * What to store after an update under a schema. The record holds the schema's input, and `update` works on its output. So
 * only what the update changed is taken from that output: the rest keeps its stored form, with the fields that this
 * schema strips, and without a transform applied twice.
 */
import { InvalidArgumentError } from '../../errors.ts'
import type { StoredValue, VersionedValues } from '../../ports/versioned.ts'

export interface Update {
  /** As stored, before the schema. */
  readonly input: unknown
  /** The schema's output for it. */
  readonly before: unknown
  /** What the user's function made of that. */
  readonly after: unknown
}

/** Assumptions that hold for most schemas. */
interface Guess {
  /** A default is a valid input that means the same, so it can be stored. */
  readonly storesDefaults: boolean
  /** The schema leaves each element of an array in its place. */
  readonly keepsOrder: boolean
}

type Fields = Readonly<Record<string, unknown>>

const guesses: readonly Guess[] = [true, false].flatMap((keepsOrder) =>
  [true, false].map((storesDefaults) => ({ storesDefaults, keepsOrder })),
)

/**
 * Reads each candidate back, and takes the one that is closest to what the update asked for.
 * @throws {SchemaMismatchError | InvalidArgumentError} the new value is not valid, or the schema would drop the change.
 */
export async function encodeUpdate(
  subject: string,
  values: VersionedValues<unknown>,
  update: Update,
): Promise<StoredValue> {
  let best: { stored: StoredValue; output: unknown; distance: number } | undefined
  let failure: unknown
  for (const guess of guesses) {
    try {
      const stored = await values.store(mergeIntoInput(update, guess))
      const output = await values.read(stored)
      const distance = countDifferences(update.after, output)
      if (best === undefined || distance < best.distance) best = { stored, output, distance }
      if (distance === 0) break
    } catch (error) {
      failure ??= error
    }
  }
  if (best === undefined) throw failure
  const dropped = findDroppedField(update, best.output)
  if (dropped === undefined) return best.stored
  throw new InvalidArgumentError(
    `${subject} would ignore the change of "${dropped}", which its schema derives from another field; set the field that the schema takes`,
  )
}

function mergeIntoInput({ input, before, after }: Update, guess: Guess): unknown {
  if (isFields(input) && isFields(before) && isFields(after)) {
    const stripped = strippedKeys(input, before).map((key) => [key, input[key]])
    const storesDefaults = guess.storesDefaults && stripped.length === 0
    const fields = Object.keys(after).flatMap((key) => {
      const part = { input: input[key], before: before[key], after: after[key] }
      if (Object.hasOwn(input, key) && Object.hasOwn(before, key))
        return [[key, mergeIntoInput(part, guess)]]
      return storesDefaults || !isSame(part.before, part.after) ? [[key, part.after]] : []
    })
    return Object.fromEntries([...stripped, ...fields])
  }
  if (isSame(before, after)) return input
  const areLists = Array.isArray(input) && Array.isArray(before) && Array.isArray(after)
  if (!areLists || !guess.keepsOrder || input.length !== before.length) return after
  const sources = after.map((element) => before.findIndex((old) => isSame(old, element)))
  const free = [...before.keys()].filter((index) => !sources.includes(index))
  return after.map((element, index) => {
    const source = sources[index] ?? -1
    if (source >= 0) return input[source]
    // An element that was edited has more in common with its original than a new one has.
    const distances = free.map((old) => countDifferences(before[old], element))
    const least = Math.min(...distances)
    if (!isFields(element) || least >= Object.keys(element).length) return element
    const [old = 0] = free.splice(distances.indexOf(least), 1)
    return mergeIntoInput({ input: input[old], before: before[old], after: element }, guess)
  })
}

const strippedKeys = (input: Fields, output: Fields): readonly string[] =>
  Object.keys(input).filter((key) => !Object.hasOwn(output, key))

/** A changed field that exists only in the output, as after a transform that renames, and that still has its old value. */
function findDroppedField({ input, before, after }: Update, output: unknown): string | undefined {
  if (!(isFields(input) && isFields(before) && isFields(after) && isFields(output)))
    return undefined
  for (const key of Object.keys(after)) {
    const part = { input: input[key], before: before[key], after: after[key] }
    if (part.before === undefined || part.after === undefined) continue
    const isDerived = !Object.hasOwn(input, key) && strippedKeys(input, before).length > 0
    if (isDerived && !isSame(part.before, part.after) && isSame(part.before, output[key]))
      return key
    const inner = findDroppedField(part, output[key])
    if (inner !== undefined) return `${key}.${inner}`
  }
  return undefined
}

/** How many fields differ, at any depth. Arrays are compared as sets, because a schema may sort them. */
function countDifferences(expected: unknown, actual: unknown): number {
  if (isFields(expected) && isFields(actual)) {
    const counts = Object.keys(expected).map((key) =>
      Math.min(1, countDifferences(expected[key], actual[key])),
    )
    return counts.reduce((sum, count) => sum + count, 0)
  }
  if (!Array.isArray(expected) || !Array.isArray(actual)) return isSame(expected, actual) ? 0 : 1
  const missing = expected.filter((a) => !actual.some((b) => isSame(a, b))).length
  return missing / Math.max(1, expected.length)
}

function isFields(value: unknown): value is Fields {
  if (typeof value !== 'object' || value === null) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

function isSame(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true
  if (typeof a !== 'object' || typeof b !== 'object' || !a || !b) return false
  if (!isFields(a) || !isFields(b)) {
    if (a.constructor?.name !== b.constructor?.name) return false
    if (a instanceof Map || a instanceof Set) return isSame([...a], [...(b as Set<unknown>)])
    // A Date, a URL or a RegExp has no fields of its own.
    if (a instanceof Date) return Object.is(Number(a), Number(b))
    if (!Array.isArray(a) && String(a) !== String(b)) return false
  }
  const keys = Object.keys(a)
  return (
    keys.length === Object.keys(b).length &&
    keys.every((key) => Object.hasOwn(b, key) && isSame(Reflect.get(a, key), Reflect.get(b, key)))
  )
}
