/**
 * Queues in SQLite on a real file, with consumers in processes of their own that are killed and stopped.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import type { Delivery, QueueStore } from '../../../../src/core/ports/queue-store.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { SqlFile } from '../../../../src/core/runtime/sql.ts'
import type { ClosableQueueStore } from '../../../../src/drivers/shared/pull-consumer/pull-consumers.ts'
import { migrations } from '../../../../src/drivers/sqlite/migrations.ts'
import { sqliteQueues } from '../../../../src/drivers/sqlite/queues/queues.ts'
import { suspend } from '../../../features/coordination/leases/suspend.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-'))
const path = join(folder, 'queues.db')
const runtime = nodeRuntime()
const passMs = (durationMs: number) => sleep(runtime.timers, durationMs)
const stores: ClosableQueueStore[] = []
let file: SqlFile

beforeAll(async () => {
  file = await runtime.sql.open({ path, migrations })
})
afterAll(async () => {
  await Promise.all(stores.map((store) => store.close()))
  await runtime.close()
  rmSync(folder, { recursive: true, force: true })
})

function open(): ClosableQueueStore {
  const store = sqliteQueues(file, { runtime, namespace: 'test' })
  stores.push(store)
  return store
}

interface Child {
  readonly process: ChildProcess
  heard<Report>(): Promise<Report>
}

/** A consumer in a process of its own. */
function consumerProcess(queue: string, count: number, ttlMs: number): Child {
  const program = new URL('../../shared/queue-consumer.live-child.mjs', import.meta.url)
  const args = [fileURLToPath(program), 'sqlite', path, queue, String(count), String(ttlMs)]
  const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  onTestFinished(() => void child.kill('SIGKILL'))
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  return { process: child, heard: async () => JSON.parse((await lines.next()).value) }
}

function collect(store: QueueStore, queue: string, ttlMs: number, settles: boolean) {
  const got: Delivery[] = []
  const messageSource = store.receive(
    queue,
    { inFlightMax: 16, ttlMs },
    {
      delivered(delivery) {
        got.push(delivery)
        if (settles) void messageSource.settle(delivery.receipt, { outcome: 'done' })
      },
      lost() {},
    },
  )
  return { got, messageSource }
}

const patience = { timeout: 30_000, interval: 20 }

describe('queues in SQLite, between processes', () => {
  test('QU-3: attempts go on over three consumers that were killed', async () => {
    const store = open()
    await store.publish('poison', { id: 'poison', body: '' })
    for (const attempt of [1, 2, 3]) {
      const child = consumerProcess('poison', 1, 500)
      expect(await child.heard()).toEqual({ attempts: [attempt] })
      child.process.kill('SIGKILL')
    }
    const { got, messageSource } = collect(store, 'poison', 500, true)
    await expect.poll(() => got.map(({ attempt }) => attempt), patience).toEqual([4])
    await messageSource.stop()
  })

  test('QU-2: a consumer stopped past its ttl has lost, and cannot settle what another has', async () => {
    const store = open()
    await store.publish('contested', { id: 'contested', body: '' })
    const child = consumerProcess('contested', 1, 1_000)
    await child.heard()
    suspend(child.process, path)
    const { got, messageSource } = collect(store, 'contested', 60_000, false)
    await expect.poll(() => got.length, patience).toBe(1)
    child.process.kill('SIGCONT')
    child.process.stdin?.write('settle\n')
    expect(await child.heard()).toEqual({ settled: 'lost', lost: 1 })
    const back = { outcome: 'retry', delayMs: 0 } as const
    expect(await messageSource.settle(got[0]?.receipt ?? '', back)).toBe('settled')
    child.process.kill('SIGKILL')
    await expect.poll(() => got.length, patience).toBe(2)
    const stopped = messageSource.stop()
    await messageSource.settle(got[1]?.receipt ?? '', { outcome: 'done' })
    await stopped
  })

  test('QU-8: an idle consumer of another process hears of a message at once', async () => {
    const store = open()
    await store.declare('idle', {})
    const child = consumerProcess('idle', 1, 60_000)
    const isThere = async () => (await store.stats('idle')).inFlight
    await store.publish('idle', { id: 'first', body: '' })
    expect(await child.heard()).toEqual({ attempts: [1] })
    child.process.stdin?.write('settle\n')
    await child.heard()
    await passMs(200) // it has looked once more, and rests
    const beganMs = runtime.clock.monotonicMs()
    await store.publish('idle', { id: 'second', body: '' })
    await expect.poll(isThere, { timeout: 4_000, interval: 5 }).toBe(1)
    // A wake-up that was missed costs as long as a consumer rests, which is five seconds.
    expect(runtime.clock.monotonicMs() - beganMs).toBeLessThan(2_500)
  })
})
