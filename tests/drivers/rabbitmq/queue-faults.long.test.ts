/**
 * Queues in RabbitMQ under real faults: consumers killed and stopped, connections cut in the middle of an answer, the
 * server paused. Nothing that was stored may be lost. `tests/features/messaging/delivery` restarts the server.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { connect } from 'amqplib'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { silentObserver } from '../../../src/api/observability.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  cutter,
  type EngineServer,
  engineSuiteWith,
  rabbitmqServer,
} from '../../../src/api/testing/engines.ts'
import { outcomeOf } from '../../../src/core/errors/errors.ts'
import type { Delivery, QueueStore } from '../../../src/core/ports/queue-store.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { type ClosableQueueStore, rabbitmqQueues } from '../../../src/drivers/rabbitmq/queues.ts'
import { composedQueues } from '../../../src/features/messaging/composed/queue-store.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const runtime = nodeRuntime()
const passMs = (durationMs: number) => sleep(runtime.timers, durationMs)
const patience = { timeout: 60_000, interval: 50 }
const done = { outcome: 'done' } as const

function open(url: string): ClosableQueueStore {
  const store = rabbitmqQueues((heartbeat) => connect(`${url}?heartbeat=${heartbeat}`), {
    runtime,
    namespace: 'test',
  })
  onTestFinished(() => store.close())
  return store
}

/** Both with the same notes. */
async function withNotes(...inner: readonly QueueStore[]): Promise<readonly QueueStore[]> {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-rabbitmq-'))
  const context = { runtime, namespace: 'test', observer: silentObserver }
  const stores = await sqlite(join(folder, 'records.db')).open(context)
  onTestFinished(async () => {
    await stores.close()
    rmSync(folder, { recursive: true, force: true })
  })
  return inner.map((one) => composedQueues(one, stores.records, runtime))
}

interface Child {
  readonly process: ChildProcess
  heard<Report>(): Promise<Report>
}

/** A consumer of one message in a process of its own. */
function consumerProcess(url: string, queue: string, ttlMs: number): Child {
  const file = fileURLToPath(new URL('../shared/queue-consumer.live-child.mjs', import.meta.url))
  const args = [file, 'rabbitmq', url, queue, '1', String(ttlMs)]
  const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  onTestFinished(() => void child.kill('SIGKILL'))
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  return { process: child, heard: async () => JSON.parse((await lines.next()).value) }
}

function collect(store: QueueStore, queue: string, settles: boolean) {
  const got: Delivery[] = []
  const messageSource = store.receive(
    queue,
    { inFlightMax: 16, ttlMs: 2_000 },
    {
      delivered(delivery) {
        got.push(delivery)
        if (settles) void messageSource.settle(delivery.receipt, done)
      },
      lost() {},
    },
  )
  return { got, messageSource }
}

/** Sends until the time is over, each again until it is known to be stored. @returns how many. */
async function sendFor(store: QueueStore, queue: string, durationMs: number, more = {}) {
  const endMs = runtime.clock.monotonicMs() + durationMs
  let sent = 0
  const lane = async (): Promise<void> => {
    while (runtime.clock.monotonicMs() < endMs) {
      const message = { id: String(sent++), body: 'x', ...more }
      for (let isStored = false; !isStored;) {
        try {
          await store.publish(queue, message)
          isStored = true
        } catch (error) {
          expect(outcomeOf(error)).not.toBe('invalid')
          await passMs(20)
        }
      }
    }
  }
  await Promise.all(Array.from({ length: 8 }, lane))
  return sent
}

const different = (got: readonly Delivery[]) => new Set(got.map(({ message }) => message.id)).size

function suite(engine: 'rabbitmq' | 'rabbitmq4'): void {
  let server: EngineServer
  beforeAll(async () => {
    server = await rabbitmqServer({ engine })
  })
  afterAll(() => server.stop())

  test('QU-3: attempts go on over three consumers that were killed', async () => {
    const store = open(server.url)
    await store.declare('killed', {})
    await store.publish('killed', { id: 'poison', body: '' })
    for (const attempt of [1, 2, 3]) {
      const child = consumerProcess(server.url, 'killed', 2_000)
      expect(await child.heard()).toEqual({ attempts: [attempt] })
      child.process.kill('SIGKILL')
    }
    const { got, messageSource } = collect(store, 'killed', true)
    await expect.poll(() => got.map(({ attempt }) => attempt), patience).toEqual([4])
    await messageSource.stop()
  })

  test('QU-2: a consumer stopped past its ttl has lost, and cannot settle what another has', async () => {
    const store = open(server.url)
    await store.declare('contested', {})
    await store.publish('contested', { id: 'contested', body: '' })
    const child = consumerProcess(server.url, 'contested', 2_000)
    await child.heard()
    child.process.kill('SIGSTOP')
    const { got, messageSource } = collect(store, 'contested', false)
    await expect.poll(() => got.length, patience).toBe(1)
    child.process.kill('SIGCONT')
    child.process.stdin?.write('settle\n')
    expect(await child.heard()).toMatchObject({ settled: 'lost' })
    const back = { outcome: 'retry', delayMs: 0 } as const
    expect(await messageSource.settle(got[0]?.receipt ?? '', back)).toBe('settled')
    child.process.kill('SIGKILL')
    await expect.poll(() => got.length, patience).toBe(2)
    const stopped = messageSource.stop()
    await messageSource.settle(got[1]?.receipt ?? '', done)
    await stopped
  })

  test('QU-1, QU-6: connections cut again and again lose nothing, and store no remembered id twice', async () => {
    await using proxy = await cutter(server.url)
    // The consumer's connection stays: a lost acknowledgement would bring a message again.
    const [store, other] = await withNotes(open(proxy.url), open(server.url))
    if (store === undefined || other === undefined) throw new Error('two stores were opened')
    await store.declare('cut', {})
    const { got, messageSource } = collect(other, 'cut', true)
    let isOver = false
    const disconnects = (async () => {
      while (!isOver) {
        await passMs(200)
        proxy.hold('replies') // done, but the answer does not arrive
        await passMs(10)
        proxy.reset()
        proxy.heal()
      }
    })()
    const sent = await sendFor(store, 'cut', 3_000, { once: 'remembered' })
    isOver = true
    await disconnects
    await expect.poll(() => different(got), patience).toBe(sent)
    await expect.poll(async () => (await store.stats('cut')).ready, patience).toBe(0)
    await messageSource.stop()
    expect(got.length, 'deliveries').toBe(sent)
  })

  test('QU-1: a server that stands still leaves a sender in doubt, and holds up nobody who closes', async () => {
    const store = open(server.url)
    await store.declare('still', {})
    const { got } = collect(store, 'still', false)
    await store.publish('still', { id: 'a', body: '' })
    await expect.poll(() => got.length, patience).toBe(1)
    await server.pause()
    onTestFinished(() => server.resume())
    const failure = await store.publish('still', { id: 'b', body: '' }).catch((error) => error)
    expect(outcomeOf(failure)).toBe('unknown')
    const beganMs = runtime.clock.monotonicMs()
    await store.close()
    expect(runtime.clock.monotonicMs() - beganMs).toBeLessThan(8_000)
  })
}

engineSuite('rabbitmq', 'queues in RabbitMQ under faults', () => suite('rabbitmq'))
engineSuite('rabbitmq4', 'queues in RabbitMQ 4 under faults', () => suite('rabbitmq4'))
