import { describe, expect, it } from 'vitest'
import { lossless } from '../../../src/api/codecs.ts'
import { createSerializer } from '../../../src/core/values/serializer.ts'
import { eventRecorder } from '../../../src/testing/event-recorder.ts'

const strict = { ...eventRecorder(), strict: true }

describe('JSON', () => {
  it.each([
    [new Map([[1, 2]]), 'is a Map'],
    [{ items: [{ tags: new Set(['a']) }] }, 'has a Set at items[0].tags'],
    [{ cents: Number.NaN }, 'has NaN at cents'],
    [[1, -1 / 0], 'has -Infinity at [1]'],
    [{ at: new Date('soon') }, 'has an invalid Date at at'],
    [{ failure: new Error('no') }, 'has an Error at failure'],
    [{ user: Promise.resolve() }, 'has a Promise at user'],
  ])('warns once of %o, and a strict node refuses it', (value, words) => {
    const { events, observer } = eventRecorder()
    const values = createSerializer({ observer }, 'the payload')
    expect([values.stringify(value), values.stringify(value)]).toEqual(
      Array(2).fill(JSON.stringify(value)),
    )
    expect(events).toMatchObject([
      { name: 'valueNotJson', message: expect.stringContaining(words) },
    ])
    expect(() => createSerializer(strict, 'the payload').encode(value)).toThrow(words)
  })

  it('accepts what keeps its content', () => {
    const value = {
      empty: {},
      none: null,
      absent: undefined,
      at: new Date(0),
      own: new (class {})(),
    }
    expect(createSerializer(strict, 'x').stringify(value)).toBe(JSON.stringify(value))
  })

  it('gives copies', () => {
    const values = createSerializer(strict, 'x')
    const stored = values.encode({ items: [1] })
    values.decode(stored).items.pop()
    expect(values.decode(stored)).toEqual({ items: [1] })
  })
})

describe('the lossless codec', () => {
  const values = createSerializer(strict, 'the payload', lossless)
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
    expect(values.stringify(value)).toBe(JSON.stringify(value))
  })

  it('names the place of what it cannot keep', () => {
    expect(() => values.encode({ order: { total: new (class Money {})() } })).toThrow(
      /the payload cannot be encoded: .* at order\.total/,
    )
  })
})
