import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import {
  findFailure,
  itemBytesMax,
  lineBytesMax,
  type ParsedReply,
  replyParser,
} from '../../../src/drivers/memcached/replies.ts'
import { placement } from '../../../src/drivers/memcached/servers.ts'
import {
  chunksOf,
  damaged,
  garbage,
  runs,
  splitPoints,
} from '../../../tests/drivers/reply-properties.ts'

const flags = fc.array(
  fc.nat().map((id) => `c${id}`),
  { maxLength: 3 },
)
const tricky = fc.constantFrom('\r\n', 'HD\r\n', 'VA 1\r\n', '\r', '\x80\xff', 'text')
const replies = fc.array(
  fc.oneof(
    fc.record({
      code: fc.constantFrom('HD', 'EN', 'NS', 'SERVER_ERROR'),
      flags,
      value: fc.constant(''),
    }),
    fc.record({
      code: fc.constant('VA'),
      flags,
      value: fc.array(tricky).map((all) => all.join('')),
    }),
  ),
  { minLength: 1 },
)

function bytesOf({ code, flags, value }: ParsedReply): Buffer {
  const lines = code === 'VA' ? [['VA', value.length, ...flags], [value]] : [[code, ...flags]]
  return Buffer.from(lines.map((words) => `${words.join(' ')}\r\n`).join(''), 'latin1')
}

function parse(chunks: readonly Buffer[]) {
  const result = { read: [] as ParsedReply[], faults: [] as string[] }
  const take = replyParser(
    (reply) => result.read.push(reply),
    (why) => result.faults.push(why),
  )
  for (const chunk of chunks) take(chunk)
  return result
}

it('reads the same replies in any chunks', async () => {
  const property = fc.property(replies, splitPoints, (sent, places) => {
    const bytes = Buffer.concat(sent.map(bytesOf))
    expect(parse(chunksOf(bytes, places))).toEqual({ read: sent, faults: [] })
  })
  await fc.assert(property, runs)
})

it('gives only the complete replies of a truncated stream', async () => {
  const property = fc.property(replies, fc.nat(), (sent, at) => {
    const parts = sent.map(bytesOf)
    const missing = 1 + (at % (parts.at(-1)?.length ?? 1))
    const bytes = Buffer.concat(parts).subarray(0, -missing)
    expect(parse([bytes])).toEqual({ read: sent.slice(0, -1), faults: [] })
  })
  await fc.assert(property, runs)
})

it('treats damaged bytes alike in any chunks, and reports them once', async () => {
  const property = fc.property(replies, splitPoints, garbage, (sent, places, noise) => {
    const bytes = damaged(Buffer.concat(sent.map(bytesOf)), places, noise)
    const whole = parse([bytes, noise, Buffer.alloc(2 * lineBytesMax, 'x')])
    expect(whole.faults).toHaveLength(1)
    const chunks = [...chunksOf(bytes, places), noise, Buffer.alloc(2 * lineBytesMax, 'x')]
    expect(parse(chunks)).toEqual(whole)
  })
  await fc.assert(property, runs)
})

it('refuses an impossible size before any byte of the value', async () => {
  const size = fc.oneof(
    fc.bigInt({ min: BigInt(itemBytesMax + 1), max: 2n ** 80n }),
    fc.constantFrom('-1', '', 'NaN', '1e3', '0x10', '1.5'),
  )
  const property = fc.property(size, (declared) => {
    const { faults } = parse([Buffer.from(`VA ${declared} c1\r\n`)])
    expect(faults).toEqual([expect.stringContaining('whose size is not')])
  })
  await fc.assert(property, runs)
})

it.each([
  [['ms a', 'mg a'], 0, 'object too large for cache', 'not-applied'],
  [['mg a', 'ms a'], 1, 'out of memory storing object', 'not-applied'],
  [['md a', 'ma b'], 1, 'Out of memory allocating new item', 'unknown'],
  [['ms a'], 0, 'backend failure', 'unknown'],
])('of %j, command %i fails with "%s": %s', (commands, failing, reason, outcome) => {
  const results = commands.map((_, at) => {
    return { code: at === failing ? 'SERVER_ERROR' : 'HD', flags: [reason], value: '' }
  })
  expect(findFailure('a:1', commands, results)?.outcome).toBe(outcome)
})

it('LM-4: the order of the servers does not matter, and a new one takes items only for itself', () => {
  const items = Array.from({ length: 600 }, (_, at) => `holdfast:cache:${btoa(`${1_000 + at}`)}`)
  const before = items.map(placement(['a:1', 'b:1']))
  expect(items.map((item) => `${item}:right`).map(placement(['b:1', 'a:1']))).toEqual(before)
  expect(before.slice(0, 8).join()).toMatchInlineSnapshot(`"b:1,b:1,b:1,a:1,a:1,b:1,b:1,b:1"`)
  const moved = items.map(placement(['a:1', 'b:1', 'c:1'])).filter((now, at) => now !== before[at])
  expect(new Set(moved)).toEqual(new Set(['c:1']))
  expect(moved.length).toBeGreaterThan(160)
  expect(moved.length).toBeLessThan(240)
})
