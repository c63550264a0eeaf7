/** Message formats, subjects and options, without a server. */
import { describe, expect, test } from 'vitest'
import { textOfBytes } from '../../../src/core/ports/data/byte-text.ts'
import { nats } from '../../../src/drivers/nats/driver.ts'
import { decodeEnvelope, encodeEnvelope, encodePlain } from '../../../src/drivers/nats/envelope.ts'
import { covers, overlaps } from '../../../src/drivers/nats/existing/subjects.ts'
import { fitsHeader } from '../../../src/drivers/nats/headers.ts'
import type { StreamMessage, WireMessage } from '../../../src/drivers/nats/streams.ts'

const stored = ({ data, headers = [] }: WireMessage): StreamMessage => ({
  sequence: 7,
  subject: 'orders',
  storedAtMs: 1_000,
  headers,
  data: typeof data === 'string' ? new TextEncoder().encode(data) : data,
})

describe('messages in NATS', () => {
  const headers = {
    plain: 'é',
    'two words': 'x',
    lines: 'a\r\nNats-Rollup: all',
    padded: ' x',
    'Nats-Rollup': 'all',
    'Holdfast-Key': 'no',
  }
  const message = { id: ' a\nb', key: 'k\r', body: textOfBytes(Uint8Array.of(0xff, 0)), headers }
  const letter = { message, publishedAtMs: 5, attempts: 3, delayMs: 9, reason: 'line\nbreak' }

  test.each([encodeEnvelope, encodePlain])('%o keeps every part', (encode) => {
    expect(decodeEnvelope(stored(encode(letter)))).toMatchObject(letter)
  })

  test('the plain format sends no header that would break a line or instruct the server', () => {
    const sent = encodePlain(letter).headers ?? []
    expect(sent.map(([name]) => name)).toEqual(['plain', 'Holdfast-Envelope'])
    expect(sent.every(([name, value]) => fitsHeader(name, value))).toBe(true)
  })

  test('an envelope is read despite added headers, and a plain body that looks like one is kept', () => {
    const { data } = encodeEnvelope(letter)
    expect(decodeEnvelope(stored({ data, headers: [['traceparent', 'x']] }))).toMatchObject(letter)
    const forwarded = { ...letter, message: { id: 'outer', body: String(data) } }
    expect(decodeEnvelope(stored(encodePlain(forwarded)))).toMatchObject(forwarded)
  })

  test('the envelope keeps its format', () => {
    expect(
      encodeEnvelope({ message: { id: 'a', body: '1' }, publishedAtMs: 5, attempts: 0 }),
    ).toEqual({
      data: 'holdfast1 {"id":"a","publishedAtMs":5,"attempts":0}\n1',
    })
  })

  test.each([
    '{',
    'null',
    '{"id":1}',
    '{"id":"a","attempts":-1}',
    '{"id":"a","attempts":0,"headers":{"a":{}}}',
  ])('what only looks like our head is ignored: %s', (head) => {
    const body = `holdfast1 ${head}\nrest`
    const expected = { id: 'nats-1000-7', body }
    expect(decodeEnvelope(stored({ data: body })).message).toEqual(expected)
    expect(
      decodeEnvelope(stored({ data: body, headers: [['Holdfast-Envelope', head]] })).message,
    ).toEqual(expected)
  })
})

test.each([
  ['a.>', 'a.b.c', true, true],
  ['a.>', 'a', false, false],
  ['a.*', 'a.>', false, true],
  ['a.*', 'a.b.c', false, false],
  ['a.b', 'a.*', false, true],
  ['*.b', 'a.b', true, true],
  ['a.b', 'a.c', false, false],
])('the subjects %s and %s', (filter, other, isCovered, isOverlap) => {
  expect([covers(filter, other), overlaps(filter, other), overlaps(other, filter)]).toEqual([
    isCovered,
    isOverlap,
    isOverlap,
  ])
})

test.each([
  [{ existing: { orders: 'A.B' } }, 'stream of existing["orders"]'],
  [{ existing: { orders: { subject: 'a' } } }, 'stream of existing["orders"]'],
  [{ existing: { orders: null } }, 'existing["orders"]'],
  [{ existing: { orders: { stream: 'A', subject: 'a.>.b' } } }, 'subject of'],
  [{ existing: { orders: { stream: 'A', subject: 'a b' } } }, 'subject of'],
  [{ existing: { orders: { stream: 'A', groups: { ledger: 7 } } } }, 'group "ledger"'],
  [{ existing: ['A'] }, 'existing of nats()'],
  [{ domain: 'a.b' }, 'domain of nats()'],
  [{ format: 'raw' }, 'format of nats()'],
  [{ streamSizeBytesMax: '1GB' }, 'streamSizeBytesMax of nats()'],
])('nats() refuses %j', (options, text) => {
  expect(() => nats('nats://127.0.0.1:1', options as never)).toThrow(text)
})
