/** Plays a seeded stream in virtual time, on a SQLite log that reveals its partitions one by one. */
import { expect } from 'vitest'
import type { Window } from '../../../src/api/compute.ts'
import { topic } from '../../../src/api/messaging.ts'
import type { LogStore } from '../../../src/core/ports/log-store.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { partitionOf } from '../../../src/drivers/shared/logs/log-arguments.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import {
  type Answer,
  auctions,
  type Bid,
  duckdbAnswer,
  holdfastAnswer,
  partitionsMax,
  randomSteps,
  type Step,
} from './streams.ts'

const stepMs = 6_000
/** A partition becomes idle in the middle of the third step. */
const quietMs = 15_000
const activeSteps = 2

const keyOf = (partition: number): string | undefined =>
  [...'abcdefghijklmnopqrstuvwxyz'].find(
    (key) => partitionOf({ key, id: key, body: '' }, partitionsMax) === partition,
  )

async function play(steps: readonly Step[], window: Window): Promise<Answer | undefined> {
  let answer: Answer | undefined
  await withNode(async ({ node, another }) => {
    const inner = await node.port('logs')
    const bids = topic<Bid>(node, 'bids', { partitions: partitionsMax })
    await inner.declare('bids', { partitions: partitionsMax })
    await inner.declare('auctions', { partitions: 1 })
    let partitions = 2
    const logs: LogStore = {
      ...inner,
      countPartitions: async (log) => (log === 'bids' ? partitions : 1),
    }
    async function start() {
      const open = async () => ({ logs, close: async () => {} })
      const worker = another({ logs: { name: 'growing', offers: { logs: true }, open } })
      auctions(worker, 'auctions', topic<Bid>(worker, 'bids'), window, quietMs)
      await worker.start()
      return worker
    }
    let worker = await start()
    for (const step of steps) {
      if (step.isRestart) await worker.stop()
      partitions = step.partitions
      if (step.isRestart) worker = await start()
      await bids.sendAll(step.bids.map((payload) => ({ payload, key: keyOf(step.partition) })))
      await sleep(node.runtime.timers, stepMs)
    }
    await worker.stop()
    answer = await holdfastAnswer(node, 'auctions')
  })()
  return answer
}

export async function expectDuckdbAnswer(seed: number, length: number, window: Window) {
  const steps = randomSteps(seed, length)
  const expected = await duckdbAnswer(steps, window, activeSteps)
  expect(await play(steps, window), `seed ${seed}`).toEqual(expected)
  return expected
}
