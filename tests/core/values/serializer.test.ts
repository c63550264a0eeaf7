import { stringify } from 'devalue'
import * as fc from 'fast-check'
import { describe, expect, it, onTestFinished } from 'vitest'
import { lossless } from '../../../src/api/codecs.ts'
import { annotateRecord, stringifyRecord } from '../../../src/core/values/json/embedded.ts'
import { encodeJson, jsonForOthers } from '../../../src/core/values/json/encode.ts'
import { parseValue, stringifyValue } from '../../../src/core/values/json/text.ts'
import { createSerializer } from '../../../src/core/values/serializer.ts'
import { anyValue, asJson, expected, fingerprint } from '../../values/arbitraries.ts'

it('the lossless codec writes the text of devalue', async () => {
  const leaf = fc.oneof(
    fc.date(),
    fc.double(),
    fc.jsonValue(),
    fc.constantFrom('<\u2028', undefined),
  )
  const row = fc.dictionary(fc.constantFrom('a', '1', '<', 'toJSON'), leaf, {
    noNullPrototype: true,
  })
  const textOf = (write: () => string): string => {
    try {
      return write()
    } catch {
      return 'refused'
    }
  }
  const property = fc.property(
    fc.array(row, { maxLength: 3 }),
    fc.sparseArray(leaf),
    (rows, list) => {
      for (const value of [{ at: new Date(0), rows, again: rows[0] }, [new Date(0), list]])
        expect(textOf(() => lossless.encode(value).$devalue)).toBe(textOf(() => stringify(value)))
    },
  )
  await fc.assert(property, { numRuns: 500, seed: 1 })
})

describe('the default encoding', () => {
  const values = createSerializer('the payload')

  it('gives every value back, from the text that JSON.stringify writes', async () => {
    const property = fc.property(anyValue, (member) => {
      const text = stringifyValue('x', [member])
      expect(text.trimEnd()).toBe(asJson([member]))
      expect(fingerprint(parseValue(text))).toBe(fingerprint(expected([member])))
    })
    await fc.assert(property, { numRuns: 1_000 })
  })

  it('embeds and decodes copies that equal those through JSON', async () => {
    const property = fc.property(fc.oneof(anyValue, fc.jsonValue()), (member) => {
      const value = { member, nested: [{}] }
      const stored = values.encode(value)
      const copy = values.decode(stored) as typeof value
      expect(fingerprint(copy)).toBe(fingerprint(values.parse(values.stringify(value))))
      expect(new Set([value.nested[0], stored.nested?.[0], copy.nested[0]]).size).toBe(3)
    })
    await fc.assert(property, { numRuns: 500, seed: 1 })
    const text = '{"__proto__":{"isAdmin":true}}'
    expect(JSON.stringify(values.decode(values.encode(JSON.parse(text))))).toBe(text)
  })

  it('adds nothing to plain JSON', () => {
    const value = { empty: {}, none: null, absent: undefined, own: new (class {})() }
    expect(stringifyValue('x', value)).toBe(JSON.stringify(value))
  })

  it('annotates a thousand rows as briefly as two', () => {
    const row = (id: number) => ({ id, at: new Date(id), deletedAt: id % 2 ? new Date(0) : null })
    const rows = Array.from({ length: 1_000 }, (_, id) => row(id))
    const { types } = encodeJson('x', rows.slice(0, 2))
    expect([encodeJson('x', rows).types, encodeJson('x', { ...rows }).types]).toEqual([
      types,
      types,
    ])
  })

  it('keeps dates and bigints in a program that has replaced their toJSON', () => {
    const { toJSON } = Date.prototype
    Object.assign(Date.prototype, { toJSON: () => 'today' })
    Object.assign(BigInt.prototype, { toJSON: () => 0 })
    onTestFinished(() => {
      Object.assign(Date.prototype, { toJSON })
      Reflect.deleteProperty(BigInt.prototype, 'toJSON')
    })
    const text = stringifyValue('x', [new Date(5), 7n])
    expect([JSON.parse(text), parseValue(text)]).toEqual([
      ['today', 0],
      [new Date(5), 7n],
    ])
  })

  it('names the place of a cycle', () => {
    const order = { lines: [] }
    order.lines.push({ order })
    expect(() => values.encode(order)).toThrow('has a circular reference at lines[0].order')
  })

  it('gives copies', () => {
    const stored = values.encode({ items: [1], at: new Date(0) })
    values.decode(stored).items.pop()
    expect(values.decode(stored)).toEqual({ items: [1], at: new Date(0) })
  })

  it('follows no annotation out of the value', () => {
    const types = '{".__proto__":{".polluted":["Set",[]]},".constructor":{".name":["Set",[]]}}'
    expect(values.parse({ text: '{}', types })).toStrictEqual({})
    expect(Object.prototype).not.toHaveProperty('polluted')
  })

  it.each(['"Function"', '"constructor"', '["Uint8Array",1e9]', '{"*":["Set",[]]}', '{'])(
    'refuses the annotation %s',
    (types) => expect(() => values.parse({ text: '[1]', types })).toThrow('cannot be read'),
  )

  it('ignores the annotations of a value that an earlier release has replaced', () => {
    const [kept, replaced] = [1, 2].map((ms) => values.encode({ at: new Date(ms) }))
    const { text, types } = stringifyRecord({ kept, replaced })
    const record = { ...JSON.parse(text), replaced: { at: 'soon' } }
    annotateRecord(record, types)
    expect(Object.values(record).map(values.decode)).toEqual([{ at: new Date(1) }, { at: 'soon' }])
  })
})

describe('JSON for other programs', () => {
  it('has ISO dates', () => {
    expect(jsonForOthers('x', [new Date(0), undefined])).toBe('["1970-01-01T00:00:00.000Z",null]')
  })

  it.each([
    [new Map([[1, 2]]), 'is a Map'],
    [{ items: [{ tags: new Set(['a']) }] }, 'has a Set at items[0].tags'],
    [{ cents: Number.NaN }, 'has NaN at cents'],
    [[1, -1 / 0], 'has -Infinity at [1]'],
    [{ at: new Date('soon') }, 'has an invalid Date at at'],
    [{ id: 1n }, 'has a bigint at id'],
  ])('refuses %o', (value, words) => expect(() => jsonForOthers('x', value)).toThrow(words))
})

describe('the lossless codec', () => {
  const values = createSerializer('the payload', lossless)
  const cyclic = { list: [] }
  cyclic.list.push(cyclic, cyclic)

  it.each([
    [undefined],
    [{ at: new Date(5), cents: 2n ** 70n, absent: undefined }],
    [new Map([[{ a: 1 }, new Set([Number.NaN, 1 / 0])]])],
    [{ bytes: Buffer.from('Grüße'), none: Buffer.alloc(0), floats: new Float64Array([0.5]) }],
    [[-0, /a/g, new URL('https://shop.test/')]],
    [{ $devalue: '[1]' }],
    [cyclic],
  ])('keeps %o', (value) => expect(values.parse(values.stringify(value))).toStrictEqual(value))

  it('stores plain JSON as it is', () => {
    const value = { sku: 'soap', lines: [{ n: 1 }, null] }
    expect(values.stringify(value).text).toBe(JSON.stringify(value))
  })

  it('names the place of what it cannot keep', () => {
    expect(() => values.encode({ order: { total: new (class Money {})() } })).toThrow(
      /the payload cannot be encoded: .* at order\.total/,
    )
  })
})
