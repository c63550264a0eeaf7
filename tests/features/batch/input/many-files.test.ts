/** Jobs whose small files are packed into pages. */
import { expect, it } from 'vitest'
import {
  csv,
  jsonLines,
  linearRegression,
  mapReduce,
  training,
} from '../../../../src/api/compute.ts'
import type { FileSource } from '../../../../src/core/ports/data/object-store.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { listed, recordKeys, total, writeFile } from '../../../scenarios/map-reduce/fixture.sim.ts'
import { read } from './reading.ts'

const numbered = (count: number, fileOf: (index: number) => readonly [string, string]) =>
  Object.fromEntries(Array.from({ length: count }, (_, index) => fileOf(index)))
const padded = (index: number) => `${index}`.padStart(4, '0')

function inMemory(files: Record<string, string>) {
  const source: FileSource = {
    async *find() {
      for (const [path, text] of Object.entries(files))
        yield { path, sizeBytes: Buffer.byteLength(text), revision: '1' }
    },
    async read({ path }, from, length) {
      return Buffer.from(`${files[path]}`).subarray(from, from + length)
    },
  }
  return { fileSource: async () => source }
}

it(
  'MR-4: more files than one record can list are read in order, by few tasks, and leave no page',
  withNode(async ({ node }) => {
    const long = '日志'.repeat(130)
    const files = numbered(600, (at) => [
      `${long}/day=${padded(at >> 4)}/${padded(at)}`,
      `{"at":${at}}`,
    ])
    const jobs = mapReduce(node, 'order', {
      from: inMemory(files),
      map: ({ at, day }: { at: number; day: string }) => [['all', `${Number(day)}:${at}`]],
      reduce: (_key, values: Iterable<string>) => [...values],
    })
    await node.start()
    // Both store their pages, and only one opens the job.
    await Promise.all([1, 2].map(() => jobs.begin(jsonLines('*'), { id: 'a' })))
    expect(await listed(await jobs.wait('a'))).toEqual([
      ['all', Object.keys(files).map((_, at) => `${at >> 4}:${at}`)],
    ])
    await sleep(node.runtime.timers, 1_000)
    expect(await recordKeys(node, 'map-reduce/order')).toEqual([])
  }),
)

it('MR-4: each file of a task has its own header and lines, also beside the ranges of a large file', async () => {
  const files = numbered(200, (at) => [`in/${padded(at)}`, at % 2 ? 'a,b\n1,2\n' : 'b;a\n2;1\n'])
  files['in/0007'] += 'x,2\n'
  files['in/0100'] += `${'2;1\n'.repeat(20_000)}2;x\n`
  files['in/0102'] += '2;x\n'
  const input = csv('in', { types: { a: 'integer' }, splitBytes: 60_000, skipMax: 3 })
  const { records, badRecords, rows } = await read(input, files, { convert: ({ a }) => a })
  expect([records, new Set(rows)]).toEqual([20_200, new Set([1])])
  expect(badRecords.map(({ file, line }) => `${file}:${line}`)).toEqual([
    'in/0007:3',
    'in/0100:20003',
    'in/0102:3',
  ])
  await expect(read({ ...input, skipMax: 1 }, files)).rejects.toThrow('the first is in/0007:3')
})

it(
  'a training reads packed files, and names the one whose record has other features',
  withNode(async ({ node }) => {
    const files = numbered(70, (at) => [padded(at), `{"x":[${at}],"y":${2 * at}}\n`])
    const line = training(node, 'line', {
      from: inMemory(files),
      learner: linearRegression(),
      features: ({ x }: { x: number[]; y: number }) => x,
      label: ({ y }) => y,
    })
    await node.start()
    expect((await line.run(jsonLines('*'))).predict({ x: [100], y: 0 })).toBeCloseTo(200)
    files['0041'] += '{"x":[1,2],"y":1}\n'
    await expect(line.run(jsonLines('*'))).rejects.toThrow('0041:2: the record has 2 features')
  }),
)

it(
  'MR-5: packed tasks are fewer than the files, share concurrency with others, and survive a handover',
  withNode(async ({ node, another }) => {
    const { runtime } = node
    await runtime.disk.makeDirectory('/many')
    for (let at = 0; at < 99; at++) await writeFile(runtime, `/many/${at}`, '1')
    await writeFile(runtime, '/one', '1\n'.repeat(20))
    const seen = { calls: 0, running: 0, peak: 0 }
    async function validate(value: unknown) {
      seen.calls += 1
      seen.peak = Math.max(seen.peak, ++seen.running)
      await sleep(runtime.timers, 100)
      seen.running -= 1
      return { value }
    }
    const schema = { '~standard': { version: 1 as const, vendor: 'test', validate } }
    const options = { schema, map: () => [['all', 1] as const], reduce: total }
    const first = mapReduce(node, 'count', options)
    await node.start()
    for (const id of ['many', 'one']) await first.begin(jsonLines(`/${id}`), { id })
    await sleep(runtime.timers, 6_000)
    expect((await first.find('many'))?.steps[0]?.status).toMatch(/ of 33 tasks/)
    await node.stop()
    await using next = another()
    const second = mapReduce(next, 'count', options)
    await next.start()
    expect(await listed(await second.wait('many'))).toEqual([['all', 99]])
    expect(await listed(await second.wait('one'))).toEqual([['all', 20]])
    expect(seen).toMatchObject({ calls: 119, peak: 1 })
  }),
)

it(
  'a job whose page is lost fails, and gives no partial result',
  withNode(async ({ node }) => {
    const from = inMemory(numbered(70, (at) => [padded(at), '1']))
    const jobs = mapReduce(node, 'lost', { from, map: () => [['all', 1]], reduce: total })
    await jobs.begin(jsonLines('*'), { id: 'a' })
    const records = await node.port('records')
    const space = 'map-reduce/lost'
    for (const { key, version } of await records.list(space, { limit: 1 }))
      await records.put({ space, key, expected: version, expiresInMs: 0 })
    await node.start()
    await expect(jobs.wait('a')).rejects.toThrow('the engine has lost it')
  }),
)
