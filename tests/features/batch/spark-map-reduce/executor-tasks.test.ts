/** The tasks of a map-reduce on Spark, with a sort of their lines in between. `tests/features/batch/sql-engines` runs them on Spark. */
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { jsonLines, mapReduce, spark } from '../../../../src/api/compute.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { listFiles } from '../../../../src/features/batch/input/files.ts'
import { toStoredInput } from '../../../../src/features/batch/input/input.ts'
import { diskSource } from '../../../../src/features/batch/input/sources.ts'
import { computeSplits, type Split } from '../../../../src/features/batch/input/splits.ts'
import type { Entry, WriteRun } from '../../../../src/features/batch/map-reduce/sorted-runs.ts'
import { runTask } from '../../../../src/features/batch/spark-map-reduce/executor-tasks.ts'
import { storeResults } from '../../../../src/features/batch/spark-map-reduce/spark-results.ts'
import { decodeKey, encodeKey } from '../../../../src/features/batch/spark-map-reduce/task-lines.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { asLines, grouped, listed, writeFile } from '../../../scenarios/map-reduce/fixture.sim.ts'

const key = fc.string({
  unit: fc.constantFrom(...'a !}~\\\t\n\0é\uFFFF🍵', '\ud800'),
  maxLength: 3,
})
const functions = {
  map: (pair: unknown) => [pair],
  reduce: (_key: string, values: Iterable<unknown>) => [...values],
}

async function task(
  runtime: Runtime,
  phase: 'map' | 'reduce',
  input: string[],
  splits: Split[] = [],
) {
  const output: string[] = []
  async function* lines() {
    yield input
  }
  async function inputOf(index: number) {
    const { input, ...range } = splits[index] as Split
    return { input, ranges: [range] }
  }
  await runTask(
    {
      runtime,
      lines: lines(),
      emit: (line) => output.push(line),
      load: async () => functions,
      inputOf,
    },
    { phase, moduleUrl: 'file:///functions.js', uses: [], directory: '/' },
  )
  return output.map((line) => line.split('\t'))
}

it('SQL-6: keys keep their order and their content as plain ASCII', async () => {
  const keys = await fc.sample(key, { seed: 1, numRuns: 500 })
  const sortable = keys.map(encodeKey).sort()
  expect(sortable.join('')).toMatch(/^[ -~]*$/)
  expect(sortable.map(decodeKey)).toEqual(keys.sort())
})

it(
  'SQL-6: values keep the order of the input, and a lost line is noticed',
  withNode(async ({ node: { runtime } }) => {
    const pairs = await fc.sample(fc.tuple(key, key), { seed: 2, numRuns: 200 })
    await writeFile(runtime, '/pairs', asLines(pairs))
    const input = jsonLines('/pairs', { splitBytes: 500 })
    const splits = computeSplits(
      toStoredInput(input),
      await listFiles(diskSource(runtime.disk), input),
    )
    const tasks = splits.map((_, index) => `${index}`)
    const mapped = await task(runtime, 'map', tasks.reverse(), splits)
    const sorted = mapped.sort((one, other) => (one.join('\0') < other.join('\0') ? -1 : 1))

    async function resultsOf(lines: string[][]) {
      async function* rows() {
        for (const partition of [0, 1]) {
          const own = lines.filter(([k = '']) => k.length % 2 === partition)
          const reduced = await task(
            runtime,
            'reduce',
            own.map(([k, , v]) => `${k}\t${v}`),
          )
          yield reduced.map(([k = '', v = '']) => ({ k, v }))
        }
      }
      const runs: Entry[][] = []
      const write: WriteRun = async (batches) => {
        runs.push((await listed(batches as AsyncIterable<Entry[]>)).flat())
        return { text: '' }
      }
      return { ...(await storeResults(rows(), splits, write)), runs }
    }

    const { counts, runs } = await resultsOf(sorted)
    const byKey = (one: Entry, other: Entry) => (one.key < other.key ? -1 : 1)
    expect(runs).toEqual([0, 1].map((at) => runs[at]?.toSorted(byKey)))
    const results = runs.flat().sort(byKey)
    expect(results.map(({ key, json }) => [key, JSON.parse(json)])).toEqual(grouped(pairs))
    expect(counts.records).toBe(200)
    await expect(resultsOf(sorted.slice(1))).rejects.toThrow('incomplete')
    await expect(resultsOf(sorted.slice(0, -1))).rejects.toThrow('incomplete')
  }),
)

it(
  'SQL-6: an executor says that it lacks a file of the client, or has another',
  withNode(async ({ node: { runtime } }) => {
    await writeFile(runtime, '/copied', '["a","b"]')
    const splits = computeSplits(
      toStoredInput(jsonLines('/*')),
      ['/local', '/copied'].map((path) => ({ path, sizeBytes: 9, revision: 'of the client' })),
    )
    const lines = await task(runtime, 'map', ['0', '1'], splits)
    expect(lines.map(([, , json = '']) => JSON.parse(json).failure.message)).toEqual([
      expect.stringMatching(
        /^.local was found by the client, but the Spark executor .* does not have it/,
      ),
      expect.stringMatching(/^.copied has another size or modification time/),
    ])
  }),
)

it(
  'SQL-6: Spark needs a module, and no other engine is accepted',
  withNode(async ({ node }) => {
    const define = (engine: object) => () => mapReduce(node, 'a', { ...functions, engine } as never)
    expect(define(spark('sc://spark.invalid'))).toThrow('expected the URL of a module')
    expect(define({ query() {} })).toThrow('is not Spark')
  }),
)
