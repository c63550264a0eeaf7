import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { isHoldfastError } from '../../../../src/core/errors/errors.ts'
import { requireEnsemble } from '../../../../src/drivers/zookeeper/protocol/addresses.ts'
import {
  frameSplitter,
  messageBytesMax,
} from '../../../../src/drivers/zookeeper/protocol/connection.ts'
import { JuteReader, JuteWriter } from '../../../../src/drivers/zookeeper/protocol/jute.ts'
import {
  readAcl,
  readChangeResult,
  readMultiResults,
  requestTypes,
} from '../../../../src/drivers/zookeeper/protocol/requests.ts'
import {
  chunksOf,
  damaged,
  garbage,
  runs,
  splitPoints,
} from '../../../../tests/drivers/reply-properties.ts'

function split(chunks: readonly Buffer[]) {
  const result = { read: [] as Buffer[], faults: [] as string[] }
  const take = frameSplitter(
    (one) => result.read.push(one),
    ({ message }) => result.faults.push(message),
  )
  for (const chunk of chunks) take(chunk)
  return result
}

const framed = (bytes: Buffer): Buffer => new JuteWriter().bytes(bytes).frame().subarray(4)
const messages = fc.array(garbage, { minLength: 1 })

it('splits the same messages from any chunks', async () => {
  const property = fc.property(messages, splitPoints, (sent, places) => {
    const bytes = Buffer.concat(sent.map(framed))
    expect(split(chunksOf(bytes, places))).toEqual({ read: sent, faults: [] })
  })
  await fc.assert(property, runs)
})

it('gives only the complete messages of a truncated stream', async () => {
  const property = fc.property(messages, fc.nat(), (sent, at) => {
    const parts = sent.map(framed)
    const bytes = Buffer.concat(parts).subarray(0, -1 - (at % (parts.at(-1)?.length ?? 1)))
    expect(split([bytes])).toEqual({ read: sent.slice(0, -1), faults: [] })
  })
  await fc.assert(property, runs)
})

it('refuses an impossible length at its fourth byte, and ignores the rest', async () => {
  const length = fc.oneof(fc.integer({ max: -1 }), fc.integer({ min: messageBytesMax + 1 }))
  const property = fc.property(length, garbage, (declared, noise) => {
    const head = new JuteWriter().int(declared).frame().subarray(4)
    const refused = { read: [], faults: [expect.stringContaining(`${declared} bytes`)] }
    expect(split([head])).toEqual(refused)
    expect(split([head, framed(noise)])).toEqual(refused)
  })
  await fc.assert(property, runs)
})

const stat = (to: JuteWriter): JuteWriter =>
  to.long(7n).long(8n).long(0n).long(0n).int(2).int(0).int(0).long(9n).int(0).int(3).long(0n)
const readStat = {
  created: 7n,
  createdMs: 0,
  modified: 8n,
  version: 2,
  owner: 9n,
  childrenCount: 3,
}
const text = fc.string({ unit: 'grapheme' })

const responses = fc.tuple(fc.nat(3), text, fc.array(text)).map(([kind, path, names]) => {
  const to = new JuteWriter()
  const changed = { path, stat: readStat }
  const entry = { permissions: 31, scheme: 'digest', id: path }
  const forms: (() => readonly [JuteWriter, (from: JuteReader) => unknown, unknown])[] = [
    () => [to.texts(names), (from) => from.texts(), names],
    () => [
      stat(to.text(path)),
      (from) => readChangeResult(from, { create: '/a', value: '' }),
      changed,
    ],
    () => [to.int(1).int(31).text('digest').text(path), readAcl, [entry]],
    () => [
      stat(to.int(requestTypes.set).bool(false).int(0)),
      (from) => readMultiResults(from, [{ set: path, value: '', version: 1 }], 8n),
      [changed],
    ],
  ]
  const [written, read, expected] = (forms[kind] as (typeof forms)[number])()
  return { bytes: written.frame().subarray(4), read, expected }
})

it('reads a whole response, and gives a truncated one an unknown outcome', async () => {
  const property = fc.property(responses, fc.nat(), ({ bytes, read, expected }, at) => {
    expect(read(new JuteReader(bytes))).toEqual(expected)
    const truncated = () => read(new JuteReader(bytes.subarray(0, at % bytes.length)))
    expect(truncated).toThrow(expect.objectContaining({ outcome: 'unknown' }))
  })
  await fc.assert(property, runs)
})

it('throws only errors of Holdfast at damaged responses and at huge counts', async () => {
  const property = fc.property(
    responses,
    splitPoints,
    garbage,
    ({ bytes, read }, places, noise) => {
      const huge = Buffer.concat([Buffer.from([127, 255, 255, 255]), noise])
      expect(() => read(new JuteReader(huge.subarray(0, 60)))).toThrow('truncated')
      for (const input of [damaged(bytes, places, noise), noise]) {
        try {
          read(new JuteReader(input))
        } catch (error) {
          expect(error).toSatisfy(isHoldfastError)
        }
      }
    },
  )
  await fc.assert(property, runs)
})

it.each([
  [['a:1', 'b:2/apps/shop'], '/apps/shop'],
  [['a:1/shop/', '[::1]:2/shop'], '/shop'],
  [['a:1/'], ''],
])('LZ-6: the chroot of %j is "%s"', (addresses, chroot) => {
  expect(requireEnsemble(addresses).chroot).toBe(chroot)
})

it.each([[['a:1/x', 'b:1/y']], [['a:1/x//y']], [['a:1/x/../y']], [['a:1/x,b:1/x']], [['a:1/\0']]])(
  'LZ-6: the chroot of %j is refused',
  (addresses) => expect(() => requireEnsemble(addresses)).toThrow(/chroot/),
)
