/**
 * The parsers of network input, on damaged copies of good input. Each one returns or throws its own error, ends, and gives
 * a result that is in proportion to its input. `HOLDFAST_FUZZ=100` tries a hundred times as many.
 */
import { serialize } from 'node:v8'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { isHoldfastError } from '../../src/core/errors/errors.ts'
import { readTraceparent } from '../../src/core/observability/traceparent.ts'
import { readTracestate } from '../../src/core/observability/tracing/propagation.ts'
import { decode, encode } from '../../src/core/protocols/hosts/paxos/codec.ts'
import {
  decodeMessages,
  encodeMessages,
} from '../../src/core/protocols/hosts/raft/transport/message-codec.ts'
import * as raft from '../../src/core/protocols/hosts/raft/transport/wire-format.ts'
import {
  createMessageSplitter,
  frameMessage,
  readMessage,
  writeMessage,
} from '../../src/core/runtime/dns/message.ts'
import { frameReader } from '../../src/core/runtime/framing/frame-reader.ts'
import { parseAbsoluteTarget } from '../../src/core/runtime/http/request-target.ts'
import { decodeCommand, encodeCommand } from '../../src/drivers/cluster/state-machine/command.ts'
import { pathOf } from '../../src/features/services/gateway/route-table.ts'
import { claimedUser } from '../../src/features/services/http/caller.ts'
import { forwardedAddress } from '../../src/features/services/http/client-address.ts'
import { cookieValue } from '../../src/features/services/http/cookies.ts'
import { decodeError } from '../../src/features/services/rpc/error-codec.ts'
import { damagedCopies, fuzzRuns } from './fuzzing.ts'

const runs = fuzzRuns(50)
const bytesOf = (text: string) => Buffer.from(text, 'latin1')
const textual = (good: string, parse: (text: string) => unknown) =>
  [bytesOf(good), (bytes: Uint8Array) => parse(Buffer.from(bytes).toString('latin1'))] as const

const configuration = {
  voters: ['a'],
  outgoing: [],
  learners: [],
  retired: [],
  addresses: { a: 'a:1' },
}
const link = { from: 'a', to: 'b', term: 3 }
const entries = [
  { kind: 'command', term: 3, index: 8, data: Uint8Array.of(1, 2) },
  { kind: 'configuration', term: 3, index: 9, configuration },
] as const
const dnsAnswer = writeMessage({
  id: 1,
  isResponse: true,
  isAuthoritative: true,
  isTruncated: false,
  wantsRecursion: true,
  opcode: 0,
  code: 0,
  question: { name: 'a.b', type: 'SRV' },
  udpBytesMax: 1_232,
  answers: [
    {
      name: 'a.b',
      ttlS: 5,
      type: 'SRV',
      data: { priority: 0, weight: 1, port: 80, target: 'c.b' },
    },
  ],
  authorities: [],
  additionals: [{ name: 'c.b', ttlS: 5, type: 'A', data: '192.0.2.1' }],
})

const parsers: Record<string, readonly [good: Uint8Array, parse: (bytes: Uint8Array) => unknown]> =
  {
    'a DNS message': [dnsAnswer, readMessage],
    'DNS over TCP': [
      frameMessage(dnsAnswer),
      (bytes) => createMessageSplitter()(bytes).map(readMessage),
    ],
    'an RPC error': [
      bytesOf('{"code":"busy","outcome":"unknown","inner":"invalid","details":{"a":1}}'),
      (bytes) => ({ ...decodeError(bytes) }),
    ],
    'a Raft hello': [
      raft.encodeHello({
        min: 1,
        max: 1,
        clusterId: 'c',
        from: 'a',
        to: 'b',
        address: 'a:1',
        diskId: 'd',
        purpose: 'log',
      }),
      raft.decodeHello,
    ],
    'a Raft snapshot offer': [
      raft.encodeOffer({ term: 3, sizeBytes: 9, mark: { index: 7, term: 2, configuration } }),
      raft.decodeOffer,
    ],
    'Raft messages': [
      encodeMessages([
        { ...link, kind: 'append', prevIndex: 7, prevTerm: 2, commit: 7, round: 1, entries },
        { ...link, kind: 'forward', id: 'f', commands: [Uint8Array.of(3)] },
      ]),
      (bytes) => decodeMessages(bytes, 'a', 'b'),
    ],
    'a Paxos message': [encode({ kind: 'ask', id: 'r', question: Uint8Array.of(0, 255) }), decode],
    'a cluster command': [
      encodeCommand({ call: 'put', with: ['~', 7n], stamp: { term: 1, nowMs: 2 } }),
      decodeCommand,
    ],
    'X-Forwarded-For': textual('198.51.100.8:80, [2001:db8::1%a]:443', (text) =>
      forwardedAddress('::1', text, 1),
    ),
    Cookie: textual('theme=dark; id=abc.def; b="c"', (text) => cookieValue(text, 'id')),
    Authorization: textual(`Bearer e30.${btoa('{"iss":"a","sub":"b"}')}.c2ln`, claimedUser),
    'a request target': textual('http://a:1/b/%2F.c/?d', (text) =>
      pathOf(parseAbsoluteTarget(text)?.target ?? '/x'),
    ),
    traceparent: textual(`00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`, readTraceparent),
    tracestate: textual('a=b, c@d=e', readTracestate),
  }

it.each(Object.entries(parsers))('SC-9: %s', async (_, [good, parse]) => {
  expect(parse(good)).toBeDefined()
  // Long runs of one piece find recursion, and patterns that backtrack.
  const pumped = (
    await fc.sample(fc.tuple(fc.nat(good.length - 1), fc.integer({ min: 1, max: 4 })), {
      ...runs,
      numRuns: runs.numRuns / 10,
    })
  ).map(([at, length]) =>
    Buffer.concat([
      good.subarray(0, at),
      Buffer.alloc(16_000, good.subarray(at, at + length)),
      good.subarray(at),
    ]),
  )
  const faults = [...(await damagedCopies(good, 100)), ...pumped].filter((bytes) => {
    try {
      return serialize(parse(bytes)).length > 1_000 + 100 * bytes.length
    } catch (error) {
      return !isHoldfastError(error)
    }
  })
  expect(faults.map((bytes) => bytes.toString('hex', 0, 200))).toEqual([])
})

it('SC-9: a frame reader gives the same frames however bytes are cut, and none over its limit', async () => {
  function read(pieces: readonly Uint8Array[]) {
    const frames: unknown[] = []
    const reader = frameReader({
      lengthBytes: 2,
      headBytes: 3,
      bodyBytesMax: () => 600,
      accept: (body) => void frames.push([...body]),
      tooLong: (length) => new RangeError(`${length}`),
    })
    try {
      for (const piece of pieces) reader.push(piece)
    } catch (error) {
      expect(Number((error as RangeError).message)).toBeGreaterThan(600)
      frames.push('refused')
    }
    return frames
  }
  const pieces = fc.array(
    fc.array(fc.constantFrom(0, 0, 0, 0, 1, 2, 3)).map((bytes) => Uint8Array.from(bytes)),
  )
  await fc.assert(
    fc.property(
      pieces,
      (chunks) => void expect(read(chunks)).toEqual(read([Buffer.concat(chunks)])),
    ),
    runs,
  )
})

it('SC-9: a cookie is found among others, and never in their names or values', async () => {
  const word = fc.string({ unit: fc.constantFrom('id', '=', 'x', '.', '"', ',', ' ', 'é') })
  const other = fc.tuple(word, word).map(([name, value]) => `x${name}=${value}`)
  const property = fc.property(
    fc.array(other),
    fc.array(other),
    fc.constantFrom(';', '; '),
    (before, after, gap) => {
      expect(cookieValue([...before, 'id=mine', ...after, 'id=later'].join(gap), 'id')).toBe('mine')
      expect(cookieValue([...before, 'id=', ...after].join(gap), 'id')).toBeUndefined()
    },
  )
  await fc.assert(property, runs)
})
