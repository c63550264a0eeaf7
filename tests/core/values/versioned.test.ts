import { expect, test } from 'vitest'
import { z } from 'zod'
import { lossless } from '../../../src/core/values/codecs/lossless.ts'
import { parseWith } from '../../../src/core/values/schema.ts'
import { versionedValues } from '../../../src/core/values/versioned.ts'

const valuesWith = (options) => versionedValues('a note', options)

const dated = z.object({ at: z.date() })

class Money {
  cents = 5
}
const priced = z.object({ price: z.instanceof(Money) })

test.each([
  ['synchronous', priced],
  ['asynchronous', priced.refine(async () => true)],
])('a value that a %s schema would reject on reading is refused on writing', async (_, schema) => {
  await expect(valuesWith({ schema }).store({ price: new Money() })).rejects.toMatchObject({
    code: 'schema-mismatch',
    message: expect.stringMatching(/price: .*instance of a class/),
  })
})

test('a value that matches only after JSON has changed it is refused', async () => {
  const { store } = valuesWith({ schema: z.number().nullable() })
  await expect(store(Number.NaN)).rejects.toMatchObject({ code: 'schema-mismatch' })
})

test('a transform is applied once, by the reader', async () => {
  const { store, read } = valuesWith({ schema: z.number().transform((cents) => cents / 100) })
  expect(await store(500)).toEqual({ version: 1, value: 500 })
  expect(await read(await store(500))).toBe(5)
})

test('a value in the form of a codec is read only with the codec', async () => {
  const { store, read } = valuesWith({ schema: dated, codec: lossless })
  const stored = await store({ at: new Date(7) })
  expect(await read(stored)).toEqual({ at: new Date(7) })
  await expect(valuesWith({}).read(stored)).rejects.toMatchObject({ code: 'format-too-new' })
  expect(await valuesWith({ codec: lossless }).store([1])).toEqual({ version: 1, value: [1] })
})

test('neither the writer nor a reader can mutate the stored value', async () => {
  const { store, read } = valuesWith({ schema: z.any().refine(async () => true) })
  const value = { items: [1] }
  const storing = store(value)
  value.items.push(2)
  const stored = await storing
  ;(await read(stored)).items.push(3)
  expect(stored.value).toEqual({ items: [1] })
})

test('a schema that expects a date as text says that it got a Date, and still reads stored text', async () => {
  const { store, read } = valuesWith({ schema: z.object({ at: z.iso.datetime() }) })
  await expect(store({ at: new Date(0) })).rejects.toThrow(/at: .*kept as a Date.*z\.coerce\.date/)
  const value = { at: '1970-01-01T00:00:00.000Z' }
  expect(await read({ version: 1, value })).toEqual(value)
})

test('an update keeps the dates and collections that it leaves alone, and converts nothing twice', async () => {
  const cents = z.number().transform((euros) => euros * 100)
  const schema = z.object({ at: z.date(), prices: z.map(z.string(), cents), count: z.bigint() })
  const { store, beginUpdate } = valuesWith({ schema })
  const at = new Date(7)
  const update = await beginUpdate([await store({ at, prices: new Map([['a', 19]]), count: 1n })])
  const { value } = await update.write({ ...update.value, count: 2n })
  expect(value).toEqual({ at, prices: new Map([['a', 1_900]]), count: 2n })
})

test.each([
  [
    'throws null',
    () => {
      throw null
    },
  ],
  ['rejects with an object without a prototype', () => Promise.reject(Object.create(null))],
  ['returns nothing', () => {}],
  ['resolves to nothing', async () => {}],
])('a schema that %s gives a clear error', async (_, validate) => {
  const schema = { '~standard': { version: 1, vendor: 'test', validate } }
  await expect(parseWith(schema, 1, 'a note')).rejects.toMatchObject({
    code: 'schema-mismatch',
    message: expect.stringContaining('a note could not be validated'),
  })
})
