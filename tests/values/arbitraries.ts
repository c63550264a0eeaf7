/** Values of every kind, and what a reader must get for each. */
import * as fc from 'fast-check'

/** As an entity of TypeORM or MikroORM. */
class Entity {
  readonly save = () => {}
  constructor(fields: object) {
    Object.assign(this, { fields })
  }
}

/** As a model of Sequelize or Mongoose. */
class Model {
  readonly #fields: object
  constructor(fields: object) {
    this.#fields = fields
  }
  toJSON() {
    return this.#fields
  }
}

class Secretive {
  readonly #cents = 5
  get cents() {
    return this.#cents
  }
}

const key = fc.oneof(
  fc.constantFrom('a', 'at', '0', '*', '.a', '{', '__proto__', 'constructor', '$bigint', 'types'),
  fc.string({ unit: 'binary', maxLength: 3 }),
)
const bytes = fc.uint8Array({ maxLength: 5 })
const date = fc.date({ noInvalidDate: true })
const leaf = fc.oneof(
  fc.constantFrom(null, undefined, true, Number.NaN, -0, 1 / 0, -1 / 0),
  fc.double(),
  fc.string({ unit: 'binary', maxLength: 5 }),
  fc.bigInt(),
  fc.date(),
  date,
  date.map((one) => one.toISOString()),
  bytes,
  bytes.map((one) => Buffer.from(one)),
  bytes.map((one) => one.buffer),
  fc.float64Array({ maxLength: 3 }),
  fc.bigInt64Array({ maxLength: 2 }),
  fc.constantFrom(/a.b/gi, new URL('https://shop.test/a?b=c')),
)

export const anyValue: fc.Arbitrary<unknown> = fc.letrec((tie) => {
  const value = tie('value')
  const entries = fc.array(fc.tuple(key, value), { maxLength: 4 })
  const record = entries.map((list) => Object.fromEntries(list))
  /** Rows of one shape, in which a column is sometimes of another kind. */
  const row = fc.record(
    { at: fc.oneof({ arbitrary: date, weight: 6 }, leaf), more: fc.array(date, { maxLength: 2 }) },
    { noNullPrototype: true },
  )
  const rows = fc.array(row, { maxLength: 20, size: 'max' })
  return {
    value: fc.oneof(
      { maxDepth: 3 },
      leaf,
      leaf,
      record,
      fc.array(value, { maxLength: 4 }),
      rows,
      rows.map((list) => ({ ...list })),
      fc.array(fc.tuple(leaf, value), { maxLength: 3 }).map((list) => new Map(list)),
      fc.array(leaf, { maxLength: 3 }).map((list) => new Set(list)),
      record.map((fields) => new Entity(fields)),
      record.map((fields) => new Model(fields)),
    ),
  }
}).value

export const unstorable: readonly unknown[] = [
  () => {},
  Symbol('a'),
  new Error('no'),
  Promise.resolve(),
  new WeakMap(),
  new Secretive(),
]

/** Written apart from the encoder, so that it can disagree with it. */
export function expected(value: unknown): unknown {
  if (value instanceof Model) return expected(value.toJSON())
  if (value instanceof Map) return new Map([...value].map((entry) => entry.map(expected) as never))
  if (Array.isArray(value)) return value.map(expected)
  if (!(value instanceof Entity) && Object.getPrototypeOf(value ?? 0) !== Object.prototype)
    return value
  const kept = Object.entries(value as object).filter(
    ([, member]) => member !== undefined && typeof member !== 'function',
  )
  return Object.fromEntries(kept.map(([name, member]) => [name, expected(member)]))
}

/** A text that is equal for equal values. Matchers differ on invalid dates and on the key `__proto__`. */
export function fingerprint(value: unknown): string {
  if (typeof value !== 'object' || value === null)
    return Object.is(value, -0) ? '-0' : `${typeof value} ${JSON.stringify(String(value))}`
  const kind = Object.getPrototypeOf(value).constructor.name
  if (value instanceof Date) return `Date ${value.getTime()}`
  if (value instanceof ArrayBuffer) return `${kind} ${new Uint8Array(value)}`
  if (value instanceof RegExp || value instanceof URL) return `${kind} ${value}`
  if (Symbol.iterator in value) return `${kind} [${Array.from(value as [], fingerprint)}]`
  return `${kind} {${Object.entries(value).map(fingerprint).sort()}}`
}

/** What `JSON.stringify` makes of a value. It refuses a bigint, which is stored as its digits. */
export const asJson = (value: unknown): string =>
  JSON.stringify(value, (_, part) => {
    if (part instanceof BigInt64Array) return {}
    return typeof part === 'bigint' ? `${part}` : part
  })
