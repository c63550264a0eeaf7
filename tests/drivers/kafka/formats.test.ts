/** What the driver computes without a broker: names, partitions, decoders and the pages of a fetch. */
import { expect, test } from 'vitest'
import { kafkaError } from '../../../src/drivers/kafka/client.ts'
import { loadDecoders } from '../../../src/drivers/kafka/compression/decoders.ts'
import { kafka } from '../../../src/drivers/kafka/driver.ts'
import { kafkaNames } from '../../../src/drivers/kafka/names.ts'
import { loadPlatformatic } from '../../../src/drivers/kafka/platformatic-api.ts'
import { createLazyClient } from '../../../src/drivers/kafka/platformatic-client.ts'
import { javaPartition } from '../../../src/drivers/kafka/producer/partitioner.ts'
import { readAhead } from '../../../src/drivers/kafka/reading/read-ahead.ts'

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex')

test('own names are escaped, and existing ones are used as they are', () => {
  const names = kafkaNames('shop', { a: 'prod_a.v1', b: { topic: 'B', groups: { g: 'G' } } })
  expect(['order_events.v1', 'a', 'b', 'constructor'].map(names.topic)).toEqual([
    'shop.order_5fevents.v1',
    'prod_a.v1',
    'B',
    'shop.constructor',
  ])
  expect([names.groupId('b', 'g'), names.groupId('b', 'x.y')]).toEqual(['G', 'shop.b.x_2ey'])
})

test.each([
  [{ existing: { a: 'no space' } }, 'existing.a'],
  [{ existing: { a: null } }, 'existing.a'],
  [{ existing: ['a'] }, 'existing of kafka()'],
  [{ existing: { a: { topic: 'a', groups: { g: 'G' } } } }, "groups: 'kafka'"],
  [{ groups: true }, 'groups of kafka()'],
  [{ retryForMs: -1 }, 'retryForMs'],
  [{ mechanism: 'OAUTHBEARER' }, 'token of kafka()'],
  [{ token: 'top secret' }, /^token of kafka(?!.*top secret)/],
  [{ token: () => 'a', user: 'u', password: 'p' }, 'one kind of login'],
])('the options %o are refused', (options, message) => {
  expect(() => kafka(['127.0.0.1:1'], options as never)).toThrow(message)
})

test('a broker without a required request version is refused', async () => {
  const source = { seeds: [{ host: '127.0.0.1', port: 1 }], options: async () => ({}) }
  const old = {
    connections: { on() {} },
    listApis: async () => [{ name: 'Fetch', minVersion: 0, maxVersion: 11 }],
    close: async () => {},
  }
  await expect(
    createLazyClient(source as never, () => old as never).client(),
  ).rejects.toMatchObject({
    outcome: 'invalid',
    message: expect.stringMatching(/version 12 of the request Fetch; expected Kafka 2.8/),
  })
})

test('a codec that could not be added to KafkaJS is named, with what to do', () => {
  const missing = new Error('ZSTD compression not implemented')
  expect(kafkaError(missing, 0, { topic: 'a', right: 'Read' }).message).toMatch(
    /ZSTD.*"a".*CompressionCodecs/,
  )
})

// The values of `Utils.murmur2` in Kafka's own tests.
test.each([
  ['21', -973932308],
  ['foobar', -790332482],
  ['a-little-bit-long-string', -985981536],
  ['abc', 479470107],
])("the key %s has the partition of Java's producer", (key, hash) => {
  expect(javaPartition(Buffer.from(key), 997)).toBe((hash & 0x7fffffff) % 997)
})

test('Snappy is read bare and in the blocks of snappy-java, and damage is an error', async () => {
  const { snappy } = await loadDecoders()
  const block = '08 04 6162 09 02' // "ab", then six bytes from two back
  const framed = hex(`82 534e41505059 00 00000001 00000001 00000006 ${block} 00000006 ${block}`)
  expect(snappy(hex(block)).toString()).toBe('abababab')
  expect(snappy(framed).toString()).toBe('ab'.repeat(8))
  expect(() => snappy(framed.subarray(0, -1))).toThrow('cut off')
  expect(() => snappy(hex('ffffffff0f 00'))).toThrow('no valid length')
})

test('an LZ4 frame with a size, checksums and linked blocks is read, and every cut is an error', async () => {
  const { lz4 } = await loadDecoders()
  const stored = '02000080 6162 00000000'
  const compressed = '07000000 0f 0200 ff01 10 63 00000000' // 275 bytes from two back, then "c"
  const frame = hex(`04224d18 58 40 1601000000000000 00 ${stored} ${compressed} 00000000`)
  expect(lz4(frame).toString()).toBe(`${'ab'.repeat(138)}ac`)
  for (let length = 0; length < frame.length; length++)
    expect(() => lz4(frame.subarray(0, length))).toThrow(RangeError)
})

test('zstd is read in several frames, and a cut is an error', async () => {
  const { zstd } = await loadDecoders()
  const frame = hex('28b52ffd 20 02 110000 6162') // one raw block
  expect(zstd(Buffer.concat([frame, frame])).toString()).toBe('abab')
  expect(() => zstd(frame.subarray(0, -1))).toThrow()
})

test('the requests of @platformatic/kafka are not those of its deprecated exports', async () => {
  const { fetchV12 } = await loadPlatformatic()
  expect(fetchV12).toBe((await import('@platformatic/kafka/apis')).fetchV12)
})

test('the rest of a fetch serves the next pages once, for ten seconds', () => {
  let nowMs = 0
  const ahead = readAhead({ monotonicMs: () => nowMs })
  const entries = [0, 1, 4, 5, 6].map((offset) => ({
    offset,
    appendedAtMs: 0,
    entry: { id: 'a', body: '' },
  }))
  expect(ahead.keep('t', 0, { entries, next: 9 }, 2)).toEqual({
    entries: entries.slice(0, 2),
    next: 2,
  })
  expect(ahead.take('t', 1, 2, 2)).toBeUndefined()
  expect(ahead.take('t', 0, 2, 2)).toEqual({ entries: entries.slice(2, 4), next: 6 })
  expect(ahead.take('t', 0, 2, 2)).toBeUndefined()
  expect(ahead.take('t', 0, 6, 2)).toEqual({ entries: entries.slice(4), next: 9 })
  ahead.keep('t', 0, { entries, next: 9 }, 2)
  nowMs = 10_000
  expect(ahead.take('t', 0, 2, 2)).toBeUndefined()
})

test('beyond its limit, the read-ahead drops the partition that was read longest ago', () => {
  const ahead = readAhead({ monotonicMs: () => 0 })
  const entry = { id: 'a', body: 'x'.repeat(4_000_000) }
  const entries = [0, 1, 2].map((offset) => ({ offset, appendedAtMs: 0, entry }))
  for (const partition of [0, 1, 2]) ahead.keep('t', partition, { entries, next: 3 }, 2)
  expect([0, 1, 2].map((partition) => ahead.take('t', partition, 2, 2)?.next)).toEqual([
    undefined,
    3,
    3,
  ])
})

test('an error names the refusal, without the text of the search for a broker', () => {
  const refusal = Object.assign(new Error('Wrong login.'), { apiId: 'SASL_AUTHENTICATION_FAILED' })
  const cause = new AggregateError([refusal], 'All promises were rejected')
  expect(kafkaError(cause, 0).message).toBe('Kafka refuses: Wrong login.')
})

test.each(['apiId', 'type'])(
  'too few brokers for a new topic are an outage, by the %s of the error',
  (field) => {
    const cause = Object.assign(new Error('All brokers are fenced'), {
      [field]: 'INVALID_REPLICATION_FACTOR',
    })
    expect(kafkaError(cause, 0)).toMatchObject({
      code: 'unavailable',
      outcome: 'not-applied',
      cause,
    })
  },
)
