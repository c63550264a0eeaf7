/** Digests of canonical JSON are stored, so its text must never change. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { plainCanonicalJson, storedCanonicalJson } from '../../../src/core/values/canonical-json.ts'

/** The definition of the format. */
const reference = (value: unknown): string =>
  JSON.stringify(value ?? null, (_, member: unknown) => {
    if (typeof member !== 'object' || member === null || Array.isArray(member)) return member
    return Object.fromEntries(Object.entries(member).sort(([a], [b]) => (a < b ? -1 : 1)))
  })

const key = fc.oneof(
  fc.constantFrom('a', 'b', 'B', '2', '10', '-1', '', '__proto__', 'toJSON', '😀', '\uffff'),
  fc.string({ unit: 'binary', maxLength: 3 }),
)

test('canonical JSON is what a replacer that sorts gives', async () => {
  const anything = fc.anything({
    key,
    withBoxedValues: true,
    withDate: true,
    withMap: true,
    withNullPrototype: true,
    withSparseArray: true,
  })
  const values = fc.oneof(anything, fc.anything({ key, withDate: true }), fc.jsonValue())
  await fc.assert(
    fc.property(values, (value) => storedCanonicalJson('a value', value) === reference(value)),
    { seed: 1, numRuns: 2_000 },
  )
})

test('only data that its JSON describes completely is plain', () => {
  class Line {
    sku = 'soap'
  }
  class Hidden {}
  const plain = { note: null, empty: {}, at: new Date(0), lines: [new Line()] }
  expect(plainCanonicalJson(plain)).toBe(reference(plain))
  const stream = { id: 1, async *[Symbol.asyncIterator]() {} }
  const others = [new Map(), 1n, Number.NaN, new Hidden(), stream, new Uint8Array(1), () => {}]
  for (const other of others) expect(plainCanonicalJson({ other })).toBeUndefined()
})
