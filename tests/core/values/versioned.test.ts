import { expect, test } from 'vitest'
import { z } from 'zod'
import { lossless } from '../../../src/core/values/codecs/lossless.ts'
import { parseWith } from '../../../src/core/values/schema.ts'
import { versionedValues } from '../../../src/core/values/versioned.ts'

function valuesWith(options, strict = false) {
  const events = []
  const observer = { event: (name) => events.push(name) }
  return { ...versionedValues({ observer, strict }, 'a note', options), events }
}

const dated = z.object({ at: z.date() })

test.each([
  ['synchronous', dated],
  ['asynchronous', dated.refine(async () => true)],
])('a value that a %s schema would reject on reading is refused on writing', async (_, schema) => {
  await expect(valuesWith({ schema }).store({ at: new Date(0) })).rejects.toMatchObject({
    code: 'schema-mismatch',
    message: expect.stringMatching(/at: .*z\.coerce\.date\(\)/),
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

test('a Map is a warning, and an error on a strict node', async () => {
  const { store, events } = valuesWith({})
  await store({ tags: new Map() })
  expect(events).toEqual(['valueNotJson'])
  await expect(valuesWith({}, true).store(new Map())).rejects.toMatchObject({ outcome: 'invalid' })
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
