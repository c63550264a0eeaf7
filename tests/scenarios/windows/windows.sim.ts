/**
 * The scenario of windowed aggregation. A producer sends sales out of order, some twice and some far too late. Two
 * processes aggregate them; besides the faults of the world, they pause beyond their lease in the middle of commits.
 *
 *   wrongly-late   no sale within the allowed lateness is set aside
 *   two-results    a window never has two different results
 *   wrong-results  the results are the batch answer over all sales that were not set aside. A tardy sale may be missing
 *                  from its first windows, but not from the last
 */
import {
  aggregation,
  sessionWindow,
  sliding,
  sum,
  tumbling,
  type Window,
} from '../../../src/api/compute.ts'
import { topic } from '../../../src/api/messaging.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import type { LogStore, StoredEntry } from '../../../src/core/ports/log-store.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { readPagesAfter } from '../../../src/features/windows/outputs.ts'
import { createDraws, type Draws } from '../../../src/testing/simulator/seeded-random.ts'
import type { Process, SimulateOptions } from '../../../src/testing/simulator/world.ts'
import type { World } from '../../../src/testing/world.ts'
import { batchResult, lineOf, ofSales, type Sale } from './batch-result.sim.ts'

export const windowsOptions: SimulateOptions = {
  faults: ['kill', 'pause', 'machine-crash', 'partition', 'stream-break', 'slow-network'],
  durationMs: 8_000,
  livenessMs: 300_000,
}

const lateMaxMs = 40
const ttlMs = 1_500
const salesOf = (node: HoldfastNode) => topic<Sale>(node, 'sales', { partitions: 2 })

function randomSales(draws: Draws): Sale[] {
  return Array.from({ length: 30 }, (_, index) => {
    const isTardy = draws.happens(0.15)
    const at = 1_000 + 10 * index - draws.below(isTardy ? 200 : lateMaxMs)
    // Powers of two, so that errors cannot cancel out.
    return {
      id: `${isTardy ? 'tardy' : 'timely'}-${index}`,
      key: draws.pick(['a', 'b']),
      at,
      cents: 2 ** index,
    }
  })
}

export function windowsScenario(world: World): void {
  const draws = createDraws(world.seed)
  const window = draws.pick([
    tumbling({ sizeMs: 50 }),
    sliding({ sizeMs: 70, everyMs: 30 }),
    sessionWindow({ gapMs: 25 }),
  ])
  const sales = randomSales(draws)
  const toSend = sales.flatMap((sale, index) =>
    draws.happens(0.3) ? [sale, draws.pick(sales.slice(0, index + 1))] : [sale],
  )
  toSend.push(
    { id: 'last', key: 'last', at: 5_000, cents: 0 },
    { id: 'closing', key: 'last', at: 9_000, cents: 0 },
  )

  world.process('producer', async (node) => {
    for (let [sale] = toSend; sale !== undefined; [sale] = toSend) {
      await salesOf(node).send(sale, { id: sale.id })
      toSend.shift()
      await sleep(node.runtime.timers, draws.below(300))
    }
  })
  for (const name of ['one', 'two']) {
    const records = beforeWrites(world.embedded(), () => {
      if (world.nowMs() > 8_000 || !draws.happens(0.08)) return
      world.reached('struck during a commit')
      process.pause(2 * ttlMs)
    })
    const process: Process = world.process(
      name,
      async (node) => {
        aggregation(node, 'revenue', {
          from: salesOf(node),
          ...ofSales,
          summary: sum(),
          window,
          lateMaxMs,
          quietMs: Infinity,
          ttlMs,
        })
        await node.start()
      },
      { records },
    )
  }
  world.afterHealing('all windows close', async (runtime) => {
    const node = world.node(runtime)
    const logs = await node.port('logs')
    while (!(await entriesOf(logs, 'revenue')).some(({ id }) => id.endsWith('/last')))
      await sleep(runtime.timers, 3_000)
    await sleep(runtime.timers, 3 * ttlMs)
    await check(world, logs, window, sales)
    await node.stop()
  })
}

function beforeWrites(driver: Driver<'records'>, before: () => void): Driver<'records'> {
  return {
    name: 'struck',
    offers: { records: true },
    async open(context) {
      const { records, close } = await driver.open(context)
      const put: typeof records.put = (write) => {
        before()
        return records.put(write)
      }
      return { records: { ...records, put }, close }
    },
  }
}

/** All that a log has, with the repeats that a group would drop. */
export async function entriesOf(logs: LogStore, log: string): Promise<StoredEntry[]> {
  const entries: StoredEntry[] = []
  const { partitions } = await logs.declare(log, {})
  for (let partition = 0; partition < partitions; partition++) {
    for await (const page of readPagesAfter(logs, [log, partition, 'oldest'])) entries.push(...page)
  }
  return entries
}

async function check(
  world: World,
  logs: LogStore,
  window: Window,
  sales: readonly Sale[],
): Promise<void> {
  const late = new Set((await entriesOf(logs, 'revenue.late')).map(({ id }) => id))
  for (const id of late) {
    if (id.startsWith('tardy')) world.reached('a sale was late')
    else world.fail('wrongly-late', id)
  }
  const results = new Map<string, string>()
  for (const { id, body } of await entriesOf(logs, 'revenue')) {
    const line = lineOf(JSON.parse(body))
    if ((results.get(id) ?? line) !== line)
      world.fail('two-results', `${results.get(id)} and ${line}`)
    if (!id.endsWith('/last')) results.set(id, line)
  }
  const found = [...results.values()].sort().join()
  function firstStartOf({ id, at, cents }: Sale): number {
    if (window.window !== 'sliding' || !id.startsWith('tardy')) return -Infinity
    const starts = [...results.values()]
      .map((line) => line.split(' ').map(Number) as [number, number, number, number])
      .filter(([, , , total]) => (total & cents) !== 0)
      .map(([, start]) => start)
    return Math.min(at - (at % window.everyMs), ...starts)
  }
  const expected = batchResult(
    window,
    sales.filter(({ id }) => !late.has(id)),
    firstStartOf,
  ).join()
  if (found !== expected) world.fail('wrong-results', `${found}; expected ${expected}`)
  world.committed()
}
