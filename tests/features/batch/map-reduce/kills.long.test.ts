/** MapReduce over four real processes with small heaps and no combiner. With `HOLDFAST_VOLUME`, SQLite gets 1 GB. */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { describe, expect, it, onTestFinished } from 'vitest'
import { map, total, writeOrders } from '../../../../bench/map-reduce/orders.mjs'
import { mapReduce } from '../../../../src/api/compute.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import * as kit from '../../../../src/api/testing/engines.ts'
import { until } from '../../../../src/testing/engines/until.ts'
import { listed, recordKeys } from '../../../scenarios/map-reduce/fixture.sim.ts'
import { brokers, connect } from '../../messaging/delivery/brokers.mjs'
import { temporaryFolder } from './fixture.ts'

const isFull = process.env.HOLDFAST_TEST_ENGINES === 'all'

async function worker(plan: object): Promise<ChildProcess> {
  const program = new URL('worker.live-child.mjs', import.meta.url)
  const child = fork(program, [JSON.stringify(plan)], { execArgv: ['--max-old-space-size=128'] })
  onTestFinished(() => void child.kill('SIGKILL'))
  await once(child, 'message')
  return child
}

async function survivesKills(broker: string, sizeBytes: number, url?: string): Promise<void> {
  const folder = temporaryFolder()
  const address = { broker, url: url ?? `${folder}/jobs.db`, folder, namespace: 'jobs' }
  const { records, answer: result } = writeOrders(`${folder}/orders.jsonl`, sizeBytes)
  const { node, close } = await connect(address)
  const sold = mapReduce(node, 'sold', { map, reduce: total, shuffle: files(folder) })
  const plan = {
    address,
    ttlMs: sizeBytes < 1e9 ? 2_000 : 10_000,
    splitBytes: Math.min(2 ** 24, sizeBytes / 10),
  }
  const victim = { ...plan, signal: 'SIGKILL', after: Math.round(0.15 * records) }
  const [coordinator, second, third, fourth] = await Promise.all([
    worker(victim),
    worker(victim),
    worker(plan),
    worker(plan),
  ])
  try {
    coordinator.send('begin')
    const ending = sold.wait('november', isFull ? { progress: process.stderr } : {})
    const exits = await Promise.all([once(coordinator, 'exit'), once(second, 'exit')])
    expect(exits.map(([, signal]) => signal)).toEqual(['SIGKILL', 'SIGKILL'])
    // Where a SQLite file has the records, a paused process could hold its write lock.
    if (['redis', 'postgres'].includes(broker)) third.kill('SIGSTOP')
    for (const child of [third, fourth]) child.send('go on')
    const results = await ending
    third.kill('SIGCONT')
    await until(
      'the tasks are swept',
      120_000,
      async () => (await recordKeys(node, 'map-reduce/sold')).length === 0,
    )
    for (const child of [third, fourth]) {
      child.send('stop')
      const [peakMB] = await once(child, 'message')
      if (isFull)
        process.stderr.write(
          `${broker}: ${records} records, at most ${Math.round(peakMB)} MB resident\n`,
        )
    }
    expect([results.records, await listed(results)]).toEqual([records, result])
  } finally {
    await close()
  }
}

const title = 'MR-1, MR-5: the answer is exact though the coordinator and another worker are killed'

it(
  `${title}, on SQLite`,
  () => survivesKills('sqlite', process.env.HOLDFAST_VOLUME ? 1e9 : 4e6),
  900_000,
)

const more = isFull ? (['mariadb', 'rabbitmq', 'nats'] as const) : []
for (const engine of ['redis', 'postgres', ...more] as const) {
  kit.engineSuiteWith(describe, { controlled: true })(engine, `on ${engine}`, () => {
    it(title, async () => {
      await using server = await brokers[engine]?.start?.(kit)
      await survivesKills(engine, 4e6, server?.url)
    })
  })
}
