import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { NoSpaceError } from '../../../../src/drivers/etcd/protocol/errors.ts'
import { grpcMethods } from '../../../../src/drivers/etcd/protocol/grpc-messages.ts'
import {
  parseReply,
  readLines,
  readText,
} from '../../../../src/drivers/etcd/protocol/json-transport.ts'
import { encodeFrame, readMessages } from '../../../../src/drivers/etcd/protocol/protobuf.ts'
import { failureAtQuota } from '../../../../src/drivers/etcd/protocol/quota.ts'
import {
  parseTransactionResult,
  readReply,
} from '../../../../src/drivers/etcd/protocol/transaction.ts'
import { replyBytesMax } from '../../../../src/drivers/etcd/protocol/transport.ts'
import {
  chunksOf,
  damaged,
  garbage,
  runs,
  splitPoints,
} from '../../../../tests/drivers/reply-properties.ts'

async function all<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const list: Item[] = []
  for await (const item of items) list.push(item)
  return list
}

function* endless(first: Buffer, chunk: Buffer, count: { chunks: number }): Generator<Buffer> {
  for (yield first; ; yield chunk) count.chunks += 1
}

const int64 = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }).map(String)
const base64 = garbage.map((bytes) => bytes.toString('base64'))
const keyValue = fc.record({ key: base64, value: base64, mod_revision: int64, lease: int64 })
const range = fc.record({ kvs: fc.array(keyValue, { minLength: 1, maxLength: 3 }) })
const transacted = fc.record({
  header: fc.record({ revision: int64 }),
  succeeded: fc.boolean(),
  responses: fc.array(fc.record({ response_range: range }), { minLength: 1, maxLength: 3 }),
})

describe('the JSON gateway', () => {
  it('gives the same lines from any chunks', async () => {
    const lines = fc.array(fc.string({ unit: 'grapheme', minLength: 1 }))
    const property = fc.property(lines, splitPoints, async (sent, places) => {
      const chunks = chunksOf(Buffer.from(sent.join('\n')), places)
      expect(await all(readLines(chunks))).toEqual(sent)
      expect(await readText(chunks)).toBe(sent.join('\n'))
    })
    await fc.assert(property, runs)
  })

  it('never takes a truncated message for a reply', async () => {
    const property = fc.property(transacted, fc.nat(), (json, at) => {
      const text = JSON.stringify(json)
      expect(parseReply(200, text)).toEqual({ json })
      expect(() => parseReply(200, text.slice(0, at % text.length))).toThrow(
        'not a message of etcd',
      )
    })
    await fc.assert(property, runs)
  })

  it('makes a short refusal of any failed response, with an unknown outcome for 5xx', async () => {
    const body = fc.oneof(garbage.map(String), fc.json(), fc.constant('<p>\n'.repeat(10_000)))
    const property = fc.property(fc.integer({ min: 300, max: 599 }), body, (status, text) => {
      const reply = parseReply(status, text)
      const message = expect.stringMatching(new RegExp(`^[^\n]{0,50}HTTP ${status}[^\n]{0,450}$`))
      expect(reply).toMatchObject({ error: { message } })
      expect('error' in reply && reply.error.outcome === 'unknown').toBe(status >= 500)
    })
    await fc.assert(property, runs)
  })

  it('gives fields of the wrong type an unknown outcome', async () => {
    const wrong = fc.constantFrom<unknown>('x', '1.5', {}, [1, 2])
    const property = fc.property(transacted, wrong, (json, revision) => {
      const read = () => readReply(parseTransactionResult, { ...json, header: { revision } })
      expect(read).toThrow(expect.objectContaining({ outcome: 'unknown' }))
    })
    await fc.assert(property, runs)
  })

  it('stops reading at the limit', async () => {
    const count = { chunks: 0 }
    const flood = () => endless(Buffer.alloc(0), Buffer.alloc(100, 'x'), count)
    await expect(all(readLines(flood(), 1_000))).rejects.toThrow('more than 1000 bytes')
    await expect(readText(flood(), 1_000)).rejects.toThrow('more than 1000 bytes')
    expect(count.chunks).toBe(2 * 11)
  })

  it.each([
    [503, { error: 'etcdserver: no leader', code: 14 }],
    [503, { code: 14, message: 'etcdserver: no leader' }],
    [200, { error: { grpc_code: 14, http_code: 503, message: 'etcdserver: no leader' } }],
    [200, { error: { code: 14, message: 'etcdserver: no leader' } }],
  ])('reads the error of status %i in %j', (status, json) => {
    const error = { code: 'unavailable', message: 'etcd refused: no leader' }
    expect(parseReply(status, JSON.stringify(json))).toMatchObject({ error, elsewhere: true })
  })
})

describe('gRPC', () => {
  const [, , message] = grpcMethods['kv/txn']
  const stream = fc.array(transacted, { minLength: 1, maxLength: 3 })
  const bytesOf = (sent: readonly object[]) =>
    Buffer.concat(sent.map((one) => encodeFrame(message, one)))

  it('gives the same messages from any chunks, and refuses a truncated one', async () => {
    const property = fc.property(stream, splitPoints, fc.nat(9), async (sent, places, missing) => {
      const bytes = bytesOf(sent)
      expect(await all(readMessages(chunksOf(bytes, places), message))).toEqual(sent)
      const truncated = all(readMessages([bytes.subarray(0, -1 - missing)], message))
      await expect(truncated).rejects.toThrow('not a message of etcd')
    })
    await fc.assert(property, runs)
  })

  it('reads damaged bytes as typed fields, or says that they are malformed', async () => {
    const property = fc.property(stream, splitPoints, garbage, async (sent, places, noise) => {
      await all(readMessages([damaged(bytesOf(sent), places, noise)], message)).then(
        (read) => read.map((json) => readReply(parseTransactionResult, json)),
        (error: Error) => expect(error.message).toMatch(/^its reply /),
      )
    })
    await fc.assert(property, runs)
  })

  it('refuses a huge length before any byte of the message', async () => {
    const length = fc.integer({ min: replyBytesMax + 1, max: 2 ** 32 - 1 })
    const property = fc.property(length, async (declared) => {
      const [head, count] = [Buffer.alloc(5), { chunks: 0 }]
      head.writeUInt32BE(declared, 1)
      await expect(all(readMessages(endless(head, head, count), message))).rejects.toThrow(
        'more than',
      )
      expect(count.chunks).toBe(0)
    })
    await fc.assert(property, runs)
  })
})

it.each([
  [5n, 'not-applied'],
  [6n, 'unknown'],
])(
  'at the quota, a key written at revision %i, after 5 was known, means %s',
  async (modified, outcome) => {
    const found = [{ key: 'a', value: '', created: 1n, modified, lease: 0n }]
    const get = async () => ({ succeeded: true, revision: 9n, answers: [{ found, deleted: 0 }] })
    const write = { compare: [], success: [{ compare: [], success: [{ put: 'a', value: '' }] }] }
    expect(await failureAtQuota(new NoSpaceError('full'), write, 5n, get)).toMatchObject({
      outcome,
    })
  },
)
