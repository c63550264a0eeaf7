/** SQL jobs over a scripted engine. `tests/features/batch/sql-engines` has the real ones. */
import { expect, it } from 'vitest'
import {
  linearRegression,
  type SqlEngine,
  type SqlJobOptions,
  type SqlQueryOptions,
  type SqlRow,
  sqlJob,
  training,
} from '../../../../src/api/compute.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { listed } from '../../../scenarios/map-reduce/fixture.sim.ts'

type Run = (options: SqlQueryOptions) => Promise<SqlRow[]>

const insert = 'insert into sales values (1)'
const one: Run = async () => [{ n: 1n }]
const failing =
  (error: Error): Run =>
  () =>
    Promise.reject(error)
const blocksOf = (node: HoldfastNode) => node.runtime.disk.list('.holdfast/shuffle')

/** Each call takes the next run. */
function scripted(...runs: Run[]): SqlEngine & { calls: number } {
  return {
    calls: 0,
    async *query(_statement, options = {}) {
      yield await (runs[this.calls++] as Run)(options)
    },
  }
}

async function started(node: HoldfastNode, engine: SqlEngine, more: Partial<SqlJobOptions> = {}) {
  const jobs = sqlJob(node, 'reports', { engine, ...more })
  await node.start()
  return jobs
}

it(
  'SQL-3: a query is retried, and the rows of a failed run are removed',
  withNode(async ({ node }) => {
    const rows = [{ text: 'x'.repeat(2 ** 20) }, { text: 'last' }]
    let calls = 0
    const jobs = await started(
      node,
      {
        async *query() {
          yield rows
          if (calls++ === 0) throw new OutcomeUnknownError('lost')
        },
      },
      { retainMs: 10_000 },
    )
    expect(await listed(await jobs.run('select 1'))).toEqual(rows)
    expect([calls, (await blocksOf(node)).length]).toEqual([2, 2])
    await sleep(node.runtime.timers, 15_000)
    expect(await blocksOf(node)).toEqual([])
  }),
)

it(
  'SQL-4: a write is retried only while it is certain that it had no effect',
  withNode(async ({ node }) => {
    const down = failing(new UnavailableError('down'))
    const engine = scripted(down, down, failing(new OutcomeUnknownError('lost')), one)
    const jobs = await started(node, engine)
    await expect(jobs.run(insert)).rejects.toMatchObject({
      outcome: 'unknown',
      message: 'the statement may have taken effect, and was not repeated: lost',
    })
    expect(engine.calls).toBe(3)
  }),
)

it(
  'SQL-4: an idempotent write is repeated, and a later refusal does not hide the first run',
  withNode(async ({ node }) => {
    const lost = failing(new OutcomeUnknownError('lost'))
    const engine = scripted(lost, one, lost, failing(new InvalidArgumentError('it exists')))
    const jobs = await started(node, engine)
    expect(await listed(await jobs.run({ sql: insert, idempotent: true }))).toEqual([{ n: 1n }])
    await expect(jobs.run({ sql: insert, idempotent: true })).rejects.toMatchObject({
      outcome: 'unknown',
    })
  }),
)

it(
  'SQL-4: a write whose process is gone is not run by the next process',
  withNode(async ({ node, another }) => {
    const engine = scripted(() => new Promise(() => {}), one)
    const first = another()
    await (await started(first, engine)).begin(insert, { id: 'write' })
    await sleep(node.runtime.timers, 2_000)
    await first.stop({ drainMs: 0 })
    const jobs = await started(node, engine)
    await expect(jobs.wait('write')).rejects.toMatchObject({ code: 'outcome-unknown' })
    expect(engine.calls).toBe(1)
  }),
)

it(
  'SQL-4: a new coordinator neither repeats nor fails a write that is still running',
  withNode(async ({ node, another }) => {
    const engine = scripted((options) =>
      sleep(node.runtime.timers, 30_000).then(() => one(options)),
    )
    const first = another()
    await (await started(first, engine, { concurrency: 0 })).begin(insert, { id: 'write' })
    const jobs = await started(node, engine, { concurrency: 2 })
    await sleep(node.runtime.timers, 2_000)
    await first.stop()
    expect(await listed(await jobs.wait('write'))).toEqual([{ n: 1n }])
    expect((await jobs.find('write'))?.steps[0]?.attempts).toBe(2)
    expect(engine.calls).toBe(1)
  }),
)

it(
  'SQL-5: progress is shown; cancelling aborts the statement, and is unknown for a write',
  withNode(async ({ node }) => {
    const { timers } = node.runtime
    const signals: (AbortSignal | undefined)[] = []
    const endless: Run = async ({ signal, progress }) => {
      signals.push(signal)
      progress?.(42.7)
      return sleep(timers, 1e6, { signal }).then(() => [])
    }
    const jobs = await started(node, scripted(endless, endless))
    for (const [sql, outcome] of [
      ['select 1', 'not-applied'],
      [insert, 'unknown'],
    ] as const) {
      const { id } = await jobs.begin(sql)
      await sleep(timers, 4_000)
      expect((await jobs.find(id))?.steps[0]).toMatchObject({ name: 'query', status: '42% done' })
      await jobs.cancel(id, 'enough')
      await expect(jobs.wait(id)).rejects.toMatchObject({ code: 'cancelled', outcome })
      await sleep(timers, 2_000)
    }
    expect(signals.map((signal) => signal?.aborted)).toEqual([true, true])
  }),
)

it(
  'SQL-2: an id stands for one statement with its parameters, and bad ones are refused',
  withNode(async ({ node }) => {
    const jobs = await started(node, scripted(one))
    const run = (parameters: object) =>
      jobs.run({ sql: 'select 1', parameters } as never, { id: 'a' })
    await run({ from: new Date(0), count: 1n })
    await run({ count: 1n, from: new Date(0) })
    await expect(run({ count: 1, from: new Date(0) })).rejects.toMatchObject({ code: 'id-reused' })
    for (const [parameters, message] of [
      [{ a: undefined }, 'parameters.a is of the type Undefined'],
      [[{}], 'parameters[0] is of the type Object'],
      [[[1, 'a']], 'mixes number and string'],
      [[new Date(Number.NaN)], 'invalid Date'],
      [[10n ** 38n], 'at most 38 digits'],
      [new Map(), 'expected a list or an object'],
      [['x'.repeat(400_000)], 'at most 400000'],
    ] as const)
      await expect(run(parameters)).rejects.toThrow(message)
  }),
)

it(
  'SQL-7: a training runs its query once for all rounds, and removes the rows',
  withNode(async ({ node }) => {
    const padding = 'x'.repeat(500)
    const engine = scripted(async () => Array.from({ length: 50 }, (_, x) => ({ x, padding })))
    const options = {
      learner: linearRegression(),
      features: ({ x }: { x: number }) => [x],
      label: ({ x }: { x: number }) => 2 * x + 1,
    }
    const line = training(node, 'line', { ...options, engine })
    await node.start()
    const model = await line.run({ sql: 'select x from points' })
    expect(model.predict({ x: 100 })).toBeCloseTo(201)
    await sleep(node.runtime.timers, 1_000)
    expect([model.records, engine.calls, await blocksOf(node)]).toEqual([50, 1, []])
    await expect(line.run({ sql: insert })).rejects.toThrow('may write; expected a query')
    await expect(training(node, 'files', options).run({ sql: 'select 1' })).rejects.toThrow(
      'expected the option engine',
    )
  }),
)
