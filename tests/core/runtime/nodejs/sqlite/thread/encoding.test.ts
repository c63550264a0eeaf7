import { describe, expect, it } from 'vitest'
import {
  decodeReplies,
  encodeReplies,
  requestDecoder,
  requestEncoder,
} from '../../../../../../src/core/runtime/nodejs/sqlite/thread/encoding.ts'
import type {
  Reply,
  Request,
} from '../../../../../../src/core/runtime/nodejs/sqlite/thread/messages.ts'
import type { SqlBatch, SqlValue } from '../../../../../../src/core/runtime/sql.ts'

const requested = (sql: string, ...parameters: readonly SqlValue[]): Request => {
  const batch: SqlBatch = {
    statements: [
      { sql, parameters, expect: 1, integers: 'bigint' },
      { sql, parameters },
    ],
    mode: 'write',
    durability: 'relaxed',
    hints: ['a topic'],
  }
  return { kind: 'run', id: 7, busyMs: 5_000, batch }
}

function trip(): (requests: readonly Request[]) => readonly Request[] {
  const encode = requestEncoder()
  const decode = requestDecoder()
  return (requests) => encode(requests).flatMap((wire) => decode(structuredClone(wire)))
}

describe('requests between the threads', () => {
  it.each<[string, SqlValue]>([
    ['text with quotes, of any length', `"\\\n€${'x"'.repeat(5_000)}`],
    ['half a character', '\ud800'],
    ['a fraction', 0.1],
    ['a large number', 2 ** 60],
    ['nothing', null],
    ['a 64-bit integer', 2n ** 63n - 1n],
    ['bytes', new Uint8Array([1, 2])],
  ])('G-9: %s arrives as it was', (_, value) => {
    const request = requested('SELECT ?1, ?2', value, 'behind it')
    expect(trip()([request, requested('SELECT 1')])).toEqual([request, requested('SELECT 1')])
  })

  it('G-11: more SQL texts than both sides keep still arrive, in any order', () => {
    const send = trip()
    for (let number = 0; number < 3_000; number += 1) {
      const again = requested(`SELECT ${(number * number) % 701}`)
      const long = requested(`SELECT ${number % 3} -- ${'x'.repeat(10_000)}`)
      expect(send([again, long])).toEqual([again, long])
    }
  })

  it('keep their order when some must be copied', () => {
    const some = [1, 2n ** 60n, 2, 3, 2n ** 61n, 4].map((value) => requested('SELECT ?1', value))
    expect(trip()([...some, { kind: 'listen', topics: ['a'] }])).toEqual([
      ...some,
      { kind: 'listen', topics: ['a'] },
    ])
  })
})

describe('answers between the threads', () => {
  it.each<[string, SqlValue]>([
    ['text', 'a "b"'],
    ['much text', 'x'.repeat(100_000)],
    ['a 64-bit integer', 5n],
    ['a number without end', Number.POSITIVE_INFINITY],
    ['minus zero', -0],
    ['bytes', new Uint8Array([1, 2])],
  ])('G-9: %s arrives as it was', (_, a) => {
    const rows = [{ a, b: null }]
    const outcome = {
      results: [
        { rows: [], changes: 3 },
        { rows, changes: 1 },
      ],
      refusedAt: 1,
    }
    const replies: readonly Reply[] = [
      { kind: 'done', id: 1 },
      { kind: 'done', id: 2, outcome },
      { kind: 'failed', id: 3, error: { code: 'busy', message: 'no', details: { big: 1n } } },
    ]
    const wires = encodeReplies(replies)
    expect(wires.flatMap((wire) => decodeReplies(structuredClone(wire)))).toEqual(replies)
  })
})
