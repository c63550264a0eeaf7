/** What a consumer in SQLite may still do that was stopped for too long. */
import { expect, it } from 'vitest'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import type { Delivery, QueueStore, Settlement } from '../../../../src/core/ports/queue-store.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { openSqliteStores } from '../../../../src/drivers/sqlite/stores.ts'

const openQueues = async (runtime: Runtime): Promise<QueueStore> => {
  const options = { runtime, namespace: 'test', path: '/queues.db', durability: 'full' } as const
  return (await openSqliteStores(options)).queues
}

/** Handles one message for `workMs`, then settles it. */
async function handled(
  { timers }: Runtime,
  queues: QueueStore,
  workMs: number,
  how: Settlement,
): Promise<'settled' | 'lost'> {
  let deliver = (_: Delivery): void => {}
  const delivery = new Promise<Delivery>((resolve) => {
    deliver = resolve
  })
  const options = { inFlightMax: 1, ttlMs: 1_000 }
  const messageSource = queues.receive('jobs', options, {
    delivered: (one) => deliver(one),
    lost() {},
  })
  const { receipt } = await delivery
  await sleep(timers, workMs)
  return messageSource.settle(receipt, how)
}

it('QU-2: it cannot settle what another one has', () =>
  inVirtualTime(async (world, runtime) => {
    let late: string | undefined
    const stopped = world.machine('machine').process('stopped', async (own) => {
      const queues = await openQueues(own)
      late = await handled(own, queues, 500, { outcome: 'dead', reason: 'late' })
      await sleep(own.timers, 3_600_000)
    })
    const queues = await openQueues(runtime)
    await queues.publish('jobs', { id: 'one', body: '' })
    await sleep(runtime.timers, 200)
    stopped.pause(4_000)
    const done = handled(runtime, queues, 5_000, { outcome: 'done' })
    await sleep(runtime.timers, 4_500)
    expect(late).toBe('lost')
    expect(await queues.inspection?.deadLetters('jobs', { limit: 10 })).toEqual([])
    expect(await done).toBe('settled')
  }))
