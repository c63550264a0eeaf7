import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { z } from 'zod'
import { jsonLines, type MapReduceOptions, mapReduce } from '../../../../src/api/compute.ts'
import { queue } from '../../../../src/api/messaging.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { ObjectStore } from '../../../../src/core/ports/data/object-store.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { diskSource } from '../../../../src/features/batch/input/sources.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import {
  asLines,
  grouped,
  listed,
  recordKeys,
  total,
  writeFile,
} from '../../../scenarios/map-reduce/fixture.sim.ts'

const input = jsonLines('/in*', { splitBytes: 4 })
const blocksOf = (node: HoldfastNode) => node.runtime.disk.list('.holdfast/shuffle')
/** Its output is too large for a record. */
const wide = { map: (number: number) => [['secret'.repeat(3_000), number] as const] }

async function started(
  node: HoldfastNode,
  options: Partial<MapReduceOptions<number, number, number>> = {},
) {
  if (!(await node.runtime.disk.stat('/in')))
    await writeFile(node.runtime, '/in', '1\n2\n3\n4\n5\n6\n')
  const sums = mapReduce(node, 'sums', {
    map: (number: number) => [['all', number]],
    reduce: total,
    ...options,
  })
  await node.start()
  return sums
}

const unreachable = ({ runtime }: HoldfastNode) => ({
  fileSource: async () => ({
    ...diskSource(runtime.disk),
    read: () => Promise.reject(new UnavailableError('no route')),
  }),
})

/** A schema in which each record takes virtual time. */
const slow = ({ runtime }: HoldfastNode, delayMs: (number: number) => number) => ({
  '~standard': {
    version: 1 as const,
    vendor: 'test',
    validate: (value: unknown) =>
      sleep(runtime.timers, delayMs(Number(value))).then(() => ({ value: Number(value) })),
  },
})

it(
  'MR-3, MR-4: arbitrary keys and splits give the sequential answer, with and without a combiner',
  withNode(async ({ node }) => {
    const text = fc.string({ unit: fc.constantFrom(...'aZ"é茶🍵\uFFFF\0'), maxLength: 4 })
    const key = fc.oneof(
      text,
      fc.constantFrom('', '__proto__', 'a\tb\n', '\ud800'),
      fc.constant('hot'),
    )
    const pairs = await fc.sample(fc.tuple(key, text), { seed: 1, numRuns: 600 })
    await writeFile(node.runtime, '/pairs', asLines(pairs))
    const join = (_key: string, values: Iterable<string>) => [...values].join('|')
    const options = { map: (pair: [string, string]) => [pair], reduce: join }
    const plain = mapReduce(node, 'plain', options)
    const combined = mapReduce(node, 'combined', { ...options, combine: join })
    await node.start()
    const expected = grouped(pairs).map(([name, values]) => [name, join(name, values)])
    for (const [jobs, splitBytes] of [
      [plain, 1_200],
      [combined, 500],
      [combined, 1e6],
    ] as const) {
      expect(await listed(await jobs.run(jsonLines('/pairs', { splitBytes })))).toEqual(expected)
    }
  }),
)

it(
  'MR-4: bad records are named with file and line, and are skipped up to skipMax',
  withNode(async ({ node }) => {
    const sums = await started(node, {
      schema: z.number(),
      *map(number) {
        yield ['all', number]
        if (number === 13) yield ['all', Number.NaN]
      },
    })
    await writeFile(node.runtime, '/in2', '\uFEFF100\r\n\n200\n{"cut\n"text"\n13\n300')
    await writeFile(node.runtime, '/in3', Uint8Array.of(48, 10, 34, 0x81, 34, 10, 48, 10))
    await expect(sums.run(input)).rejects.toMatchObject({
      code: 'schema-mismatch',
      details: { file: '/in2', line: 4 },
    })
    await expect(sums.run({ ...input, encoding: 'utf-8', skipMax: 3 })).rejects.toThrow(
      'more than 3 records are bad; the first is /in2:4',
    )
    for (const splitBytes of [1, 1_000]) {
      const results = await sums.run({ ...input, encoding: 'utf-8', splitBytes, skipMax: 4 })
      expect(await listed(results)).toEqual([['all', 621]])
      expect(results).toMatchObject({ records: 11, skipped: 4 })
      expect(
        results.badRecords.map(({ file, line, reason }) => `${file}:${line} ${reason}`).join('\n'),
      ).toMatch(/in2:4 SyntaxError.*\n.in2:5 .*schema.*\n.in2:6 .*NaN.*\n.in3:2 .*UTF-8/)
    }
  }),
)

it(
  'names a reduce that gives no JSON, an async map, a pattern without files, and an id that comes again',
  withNode(async ({ node }) => {
    const sums = await started(node, { reduce: () => new Map() as never })
    await expect(sums.run(input, { id: 'a' })).rejects.toThrow(
      'reduce failed for the key "all": a value is a Map',
    )
    expect((await sums.find('a'))?.steps).toMatchObject([{ name: 'reduce', status: 'failed' }])
    expect(() => mapReduce(node, 'x', { map: (async () => []) as never, reduce: total })).toThrow(
      'map of the map-reduce "x" is async',
    )
    await expect(sums.run(jsonLines('/empty'))).rejects.toThrow('matches no file')
    await writeFile(node.runtime, '/empty', '')
    await expect(sums.run(jsonLines('/empty'), { id: 'a' })).rejects.toMatchObject({
      code: 'id-reused',
    })
    expect(await listed(await sums.run(jsonLines('/empty')))).toEqual([])
  }),
)

it(
  'MR-3: a second copy overtakes a straggler, and progress is written meanwhile',
  withNode(async ({ node, world }) => {
    const delaysMs = [60_000]
    const schema = slow(node, (number) => (number === 3 && delaysMs.pop()) || 700)
    const sums = await started(node, { schema, concurrency: 2 })
    const lines: string[] = []
    const results = await sums.run(input, {
      id: 'a',
      progress: { write: (line) => lines.push(line) },
    })
    expect(world.nowMs()).toBeLessThan(10_000)
    expect(await listed(results)).toEqual([['all', 21]])
    expect(lines.join('')).toContain('sums a: map, 2 of 3 tasks done, 1 running')
  }),
)

it(
  'MR-5: a node that stops hands its job over, and finished tasks do not run again',
  withNode(async ({ node, another }) => {
    const seen: number[] = []
    const schema = slow(node, (number) => seen.push(number) && 500)
    const running = (await started(node, { schema }))
      .run(input, { id: 'a' })
      .catch((error) => error)
    await sleep(node.runtime.timers, 1_500)
    await node.stop()
    expect(await running).toMatchObject({ outcome: 'unknown', details: { id: 'a' } })
    await using newer = another()
    await started(newer, { version: 2, map: () => [] })
    await using same = another()
    expect(await listed(await (await started(same, { schema })).wait('a'))).toEqual([['all', 21]])
    expect(seen).toEqual([1, 2, 3, 4, 5, 6])
  }),
)

it(
  'keeps only the results, encrypted, and after retainMs nothing',
  withNode(
    async ({ node }) => {
      const sums = await started(node, { ...wide, retainMs: 10_000 })
      const results = await sums.run(input, { id: 'a' })
      expect((await listed(results))[0]?.[1]).toBe(21)
      await sleep(node.runtime.timers, 1_000)
      const blocks = await blocksOf(node)
      expect(blocks).toHaveLength(1)
      const file = await node.runtime.disk.open(`.holdfast/shuffle/${blocks[0]}`, 'read')
      expect(new TextDecoder().decode(await file.readAt(0, 500))).not.toContain('secret')
      expect(await recordKeys(node, 'map-reduce/sums')).toEqual([])
      await sleep(node.runtime.timers, 20_000)
      expect([await blocksOf(node), await recordKeys(node, 'decision')]).toEqual([[], []])
      await expect(listed(results)).rejects.toThrow('kept for retainMs')
    },
    { secrets: ['s'.repeat(32)] },
  ),
)

it(
  'a job that is cancelled, overdue or whose file changes has no result and leaves nothing',
  withNode(async ({ node }) => {
    const sums = await started(node, {
      ...wide,
      schema: slow(node, () => 1_000),
      timeoutMs: 5_000,
      retainMs: 10_000,
    })
    await sums.begin(input, { id: 'a' })
    await sleep(node.runtime.timers, 3_000)
    expect(await blocksOf(node)).toHaveLength(1)
    for (const id of ['a', 'never begun']) {
      expect(await sums.cancel(id, 'a mistake')).toBe(true)
      await expect(sums.run(input, { id })).rejects.toMatchObject({ code: 'cancelled' })
    }
    await expect(sums.run(input, { id: 'b' })).rejects.toMatchObject({ code: 'deadline-exceeded' })
    expect(await sums.cancel('b', 'too late')).toBe(false)
    await sums.begin(input, { id: 'c' })
    await writeFile(node.runtime, '/in', '9')
    await expect(sums.wait('c')).rejects.toThrow('/in is gone or has changed')
    await sleep(node.runtime.timers, 30_000)
    expect([await blocksOf(node), await recordKeys(node, 'decision', 'map-reduce/sums')]).toEqual([
      [],
      [],
    ])
  }),
)

it(
  'a task that keeps failing fails its job with the last reason',
  withNode(async ({ node }) => {
    const sums = await started(node, { from: unreachable(node) })
    await expect(sums.run(jsonLines('/in'))).rejects.toThrow('failed 16 times: no route')
  }),
)

it(
  'a second machine is refused when the shuffle is not shared',
  withNode(async ({ node, another }) => {
    const sums = await started(node, { ...wide, concurrency: 0 })
    const identity = { ...node.runtime.identity, machine: 'far', incarnation: 'f'.repeat(32) }
    await using far = another({ runtime: { ...node.runtime, identity } })
    await started(far, wide)
    await expect(sums.run(input)).rejects.toThrow('and far without shared storage')
  }),
)

it.each(['before', 'after'])('a task is sent again whose message is lost %s an attempt', (when) =>
  withNode(async ({ node, another }) => {
    const sums = await started(node, { concurrency: 0, timeoutMs: 100_000 })
    await sums.begin(jsonLines('/in'), { id: 'a' })
    if (when === 'after') {
      await using failing = another()
      await started(failing, { from: unreachable(node) })
      await sleep(node.runtime.timers, 1_000)
    }
    const losing = queue(node, 'map-reduce.sums.v1').consume(() => {}, { concurrency: 1 })
    await sleep(node.runtime.timers, 10_000)
    await losing.stop()
    await using worker = another()
    await started(worker)
    expect(await listed(await sums.wait('a'))).toEqual([['all', 21]])
  })(),
)

it(
  'a slow bucket is read ahead, written side by side, and swept after the caller has the results',
  withNode(async ({ node, world }) => {
    const { timers, disk } = node.runtime
    const objects = new Map<string, Uint8Array>()
    const busy = { create: 0, delete: 0 }
    const peak = { ...busy }
    async function travel(call: keyof typeof busy, delayMs: number): Promise<void> {
      peak[call] = Math.max(peak[call], ++busy[call])
      await sleep(timers, delayMs)
      busy[call] -= 1
    }
    const bucket: ObjectStore = {
      location: 'the bucket',
      create: (key, bytes) => travel('create', 50).then(() => objects.set(key, bytes).has(key)),
      get: async (key) => objects.get(key),
      async *list(folder) {
        for (const key of [...objects.keys()]) yield key.slice(folder.length + 1)
      },
      delete: (key) => travel('delete', 60_000).then(() => void objects.delete(key)),
    }
    const files = diskSource(disk)
    const log: string[] = []
    const read: typeof files.read = (...range) => {
      log.push('read')
      return files.read(...range)
    }
    const sums = await started(node, {
      from: { fileSource: async () => ({ ...files, read }) },
      shuffle: { objectStore: async () => bucket },
      map(number) {
        log.push('map')
        return [...'ij'].map((key) => [key.repeat(17_000), number])
      },
    })
    await writeFile(node.runtime, '/long', `1\n${' '.repeat(2 ** 21)}\n`)
    await sums.run(jsonLines('/long'))
    // The start of the file, its sample, the first piece, and the next piece before any of it is mapped.
    expect(log.slice(-3)).toEqual(['read', 'read', 'map'])
    objects.clear()
    await sums.run(jsonLines('/in', { splitBytes: 1 }))
    expect(world.nowMs()).toBeLessThan(60_000)
    await sleep(timers, 65_000)
    expect([peak.create, peak.delete >= 12, objects.size]).toEqual([2, true, 2])
  }),
)
