/**
 * The parsers of byte streams, on generated input. Whole input gives what was encoded. Damaged input gives a result in proportion
 * to its length or the parser's own error, and the same however it is cut into chunks.
 */
import { serialize } from 'node:v8'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { csv } from '../../src/api/compute.ts'
import { isHoldfastError } from '../../src/core/errors/errors.ts'
import { grpcMethods } from '../../src/drivers/etcd/protocol/grpc-messages.ts'
import { parseReply, readLines } from '../../src/drivers/etcd/protocol/json-transport.ts'
import { encodeFrame, readMessages } from '../../src/drivers/etcd/protocol/protobuf.ts'
import { parseTransactionResult, readReply } from '../../src/drivers/etcd/protocol/transaction.ts'
import { replyParser } from '../../src/drivers/memcached/replies.ts'
import { frameSplitter } from '../../src/drivers/zookeeper/protocol/connection.ts'
import { JuteReader, JuteWriter } from '../../src/drivers/zookeeper/protocol/jute.ts'
import { readAcl, readMultiResults } from '../../src/drivers/zookeeper/protocol/requests.ts'
import { frameReader } from '../../src/features/services/rpc/framing/frame-reader.ts'
import { messageReassembly } from '../../src/features/services/rpc/framing/message-reassembly.ts'
import * as wire from '../../src/features/services/rpc/framing/wire-format.ts'
import { rowsOf } from '../features/batch/input/reading.ts'
import { chunkLengths, cut, damaged, damagedJson, fuzzRuns } from './fuzzing.ts'

interface Format<Message> {
  readonly message: fc.Arbitrary<Message>
  encode(message: Message): Uint8Array
  read(chunks: Buffer[], accept: (message: unknown) => void): void | Promise<void>
  /** For errors that its caller turns into those of Holdfast. */
  readonly ownError?: RegExp
}

function fuzz<Message>(name: string, { message, encode, read, ownError }: Format<Message>): void {
  const messages = fc.array(message, { maxLength: 4 })
  const bytesOf = (list: Message[]) => Buffer.concat(list.map(encode))
  async function outcome(chunks: Buffer[]): Promise<unknown[]> {
    const results: unknown[] = []
    try {
      await read(chunks, (result) => results.push(result))
    } catch (error) {
      if (!isHoldfastError(error) && !ownError?.test(error.message)) throw error
      results.push(error.message)
    }
    return results
  }
  describe(`SC-9: ${name}`, () => {
    it('gives what was encoded', async () => {
      const property = fc.property(messages, chunkLengths, async (list, lengths) => {
        expect(await outcome(cut(bytesOf(list), lengths))).toEqual(list)
      })
      await fc.assert(property, fuzzRuns(40))
    })

    it('treats damaged bytes alike in any chunks', async () => {
      const input = damaged(messages.map(bytesOf))
      const property = fc.property(input, chunkLengths, async (bytes, lengths) => {
        const whole = await outcome([bytes])
        expect(await outcome(cut(bytes, lengths))).toEqual(whole)
        expect(serialize(whole).length).toBeLessThan(1_000 + 100 * bytes.length)
      })
      await fc.assert(property, fuzzRuns(200))
    })
  })
}

const text = fc.string({ unit: fc.constantFrom(...'ab é😀\r\n"\0'), maxLength: 12 })
const bytes = fc.uint8Array({ maxLength: 30 })
const u32 = fc.integer({ min: wire.chunkBytes, max: 2 ** 32 - 1 })

function frame(kind: number, flags: number, id: number, body: Uint8Array): Buffer {
  const head = Buffer.alloc(wire.frameHeadBytes)
  wire.writeHead(head, 0, { length: body.length, kind, flags, id })
  return Buffer.concat([head, body])
}

fuzz('RPC messages', {
  message: fc.record({
    kind: fc.constantFrom(wire.frameKind.request, wire.frameKind.response),
    id: fc.nat(3),
    body: bytes.map((body) => [...body]),
  }),
  encode({ kind, id, body }) {
    const parts = body.length > 0 ? cut(Buffer.from(body), [8]) : [wire.noBytes]
    const flagsAt = (at: number) => (at < parts.length - 1 ? wire.moreFlag : 0)
    return Buffer.concat(
      parts.map((part, at) =>
        frame(at ? wire.frameKind.continuation : kind, flagsAt(at), id, part),
      ),
    )
  },
  read(chunks, accept) {
    const reassembly = messageReassembly(40)
    const reader = frameReader({
      bodyBytesMax: () => wire.chunkBytes,
      accept(...parts) {
        const message = reassembly.take(...parts)
        if (message) accept({ ...message, body: [...message.body] })
      },
    })
    for (const chunk of chunks) reader.push(chunk)
  },
})

fuzz('RPC handshakes', {
  message: fc.record({
    version: fc.constant(1),
    frameBytesMax: u32,
    messageBytesMax: u32,
    windowBytes: u32,
    codec: text,
    name: text,
    namespace: fc.constantFrom(undefined, 'shop'),
  }),
  encode: (hello) => frame(wire.frameKind.hello, 0, 0, wire.encodeHello(hello)),
  read(chunks, accept) {
    const reader = frameReader({
      bodyBytesMax: () => wire.helloBytesMax,
      accept: (_kind, _flags, _id, body) => accept(wire.decodeHello(body)),
    })
    for (const chunk of chunks) reader.push(chunk)
  },
})

fuzz('replies of ZooKeeper', {
  message: fc.record({
    children: fc.array(text, { maxLength: 3 }),
    acl: fc.array(fc.record({ permissions: fc.nat(31), scheme: text, id: text }), { maxLength: 2 }),
    created: text,
  }),
  encode({ children, acl, created }) {
    const writer = new JuteWriter().texts(children).int(acl.length)
    for (const { permissions, scheme, id } of acl) writer.int(permissions).text(scheme).text(id)
    return writer.int(1).bool(false).int(0).text(created).frame()
  },
  read(chunks, accept) {
    function onMessage(message: Buffer): void {
      const reader = new JuteReader(message)
      const [children, acl] = [reader.texts(), readAcl(reader)]
      const [result] = readMultiResults(reader, [{ create: '/a', value: '' }], 1n)
      accept({ children, acl, created: result.path })
    }
    const push = frameSplitter(onMessage, (error) => {
      throw error
    })
    for (const chunk of chunks) push(chunk)
  },
})

const flags = fc.array(fc.constantFrom('c17', 't-1', 'W'), { maxLength: 3 })
fuzz('replies of memcached', {
  message: fc.oneof(
    fc.record({ code: fc.constantFrom('HD', 'EN', 'SERVER_ERROR'), flags, value: fc.constant('') }),
    fc.record({
      code: fc.constant('VA'),
      flags,
      value: bytes.map((value) => Buffer.from(value).toString('latin1')),
    }),
  ),
  encode({ code, flags, value }) {
    const lines =
      code === 'VA'
        ? [[code, value.length, ...flags].join(' '), value]
        : [[code, ...flags].join(' ')]
    return Buffer.from(`${lines.join('\r\n')}\r\n`, 'latin1')
  },
  read: (chunks, accept) => chunks.forEach(replyParser(accept, accept)),
})

const int64 = fc.bigInt(1n, 2n ** 63n - 1n).map(String)
const base64 = fc.uint8Array({ minLength: 1 }).map((value) => Buffer.from(value).toString('base64'))
const header = fc.record({ revision: int64 })
const kvs = fc.array(fc.record({ key: base64, value: base64, mod_revision: int64 }), {
  minLength: 1,
  maxLength: 2,
})
const transaction = fc.record({
  header,
  succeeded: fc.constant(true),
  responses: fc.tuple(fc.record({ response_range: fc.record({ header, kvs }) })),
})
const [, , transactionResponse] = grpcMethods['kv/txn']

fuzz('replies of etcd over gRPC', {
  message: transaction,
  encode: (json) => encodeFrame(transactionResponse, json),
  async read(chunks, accept) {
    for await (const json of readMessages(chunks, transactionResponse)) accept(json)
  },
  ownError: /^its reply/,
})

fuzz("replies of etcd's JSON gateway", {
  message: transaction,
  encode: (result) => Buffer.from(`${JSON.stringify({ result })}\n`),
  async read(chunks, accept) {
    for await (const line of readLines(chunks)) {
      const reply = parseReply(200, line)
      accept('json' in reply ? reply.json : reply.error.message)
    }
  },
  ownError: /^its reply/,
})

it('SC-9: a reply of etcd with a part of another type is read or refused, whatever length it claims', async () => {
  const fraction = fc.noBias(fc.nat(999)).map((count) => count / 1_000)
  const property = fc.property(
    transaction,
    fc.tuple(fraction, fraction),
    (good, [...fractions]) => {
      const damage = damagedJson(JSON.stringify(good), () => fractions.pop())
      try {
        const result = readReply(parseTransactionResult, JSON.parse(damage || '{}'))
        expect(serialize(result).length).toBeLessThan(10_000)
      } catch (error) {
        if (!isHoldfastError(error)) throw error
      }
    },
  )
  await fc.assert(property, fuzzRuns(300))
})

describe('SC-9: CSV', () => {
  const cell = fc.string({ unit: fc.constantFrom(...'a1é😀",;\\ \n\r'), maxLength: 5 })
  const table = fc.record({
    rows: fc.array(fc.tuple(cell, cell), { minLength: 1, maxLength: 6 }),
    lineEnd: fc.constantFrom('\n', '\r\n', '\r'),
  })
  const quoted = (value: string) => `"<${value.replaceAll('"', '""')}>"`
  const encode = ({ rows, lineEnd }) =>
    Buffer.from(['x,y', ...rows.map((row) => row.map(quoted).join())].join(lineEnd))
  const splitBytes = fc.integer({ min: 1, max: 40 })
  const outcome = (content: Buffer, options: object) =>
    rowsOf(csv('a', options), content).catch((error) => {
      if (!isHoldfastError(error)) throw error
      return 'refused'
    })

  it('gives what was encoded', async () => {
    const property = fc.property(table, splitBytes, async (given, splitBytes) => {
      const expected = given.rows.map(([x, y]) => ({ x: `<${x}>`, y: `<${y}>` }))
      expect(await outcome(encode(given), { splitBytes, delimiter: ',' })).toEqual(expected)
    })
    await fc.assert(property, fuzzRuns(30))
  })

  it('treats damaged bytes alike in any splits', async () => {
    const options = fc.constantFrom({}, { delimiter: ',' }, { escape: '\\' })
    const input = damaged(table.map(encode))
    const property = fc.property(input, splitBytes, options, async (content, splitBytes, given) => {
      expect(await outcome(content, { ...given, splitBytes })).toEqual(
        await outcome(content, given),
      )
    })
    await fc.assert(property, fuzzRuns(100))
  })
})
