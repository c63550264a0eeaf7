/**
 * Queues in RabbitMQ on a real server: the conformance of `QueueStore`, for the driver alone and with what it lacks added
 * over records in SQLite.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect } from 'amqplib'
import { afterAll, beforeAll, describe, test } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { silentObserver } from '../../../src/api/observability.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  cutter,
  type EngineServer,
  engineSuiteWith,
  rabbitmqServer,
} from '../../../src/api/testing/engines.ts'
import type { QueueStore } from '../../../src/core/ports/queue-store.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { rabbitmqQueues } from '../../../src/drivers/rabbitmq/queues.ts'
import { composedQueues } from '../../../src/features/messaging/composed/queue-store.ts'
import { formatTitle } from '../../../src/testing/conformance/conformance.ts'
import { queueStoreCases } from '../../../src/testing/conformance/queues/queue-store.conformance.ts'

const engineSuite = engineSuiteWith(describe)

function suite(engine: 'rabbitmq' | 'rabbitmq4'): void {
  let server: EngineServer
  const runtime = nodeRuntime()
  const namespace = runtime.random.id('namespace').slice(0, 8)
  const opened: { close(): Promise<void> }[] = []
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-rabbitmq-'))
  let records: RecordStore
  let closeRecords = async (): Promise<void> => {}
  const open = (url: string, isComposed: boolean): QueueStore => {
    const store = rabbitmqQueues((heartbeat) => connect(`${url}?heartbeat=${heartbeat}`), {
      runtime,
      namespace,
    })
    opened.push(store)
    return isComposed ? composedQueues(store, records, runtime) : store
  }
  beforeAll(async () => {
    server = await rabbitmqServer({ engine })
    const context = { runtime, namespace, observer: silentObserver }
    const stores = await sqlite(join(folder, 'records.db')).open(context)
    records = stores.records
    closeRecords = stores.close
  })
  afterAll(async () => {
    await Promise.all(opened.map((one) => one.close()))
    await closeRecords()
    rmSync(folder, { recursive: true, force: true })
    await server.stop()
    await runtime.close()
  })

  describe.each([
    ['alone', false],
    ['with notes in records', true],
  ])('%s', (_, isComposed) => {
    for (const one of queueStoreCases) {
      test(formatTitle(one), async ({ skip }) => {
        const store = open(server.url, isComposed)
        const reason = one.skip?.(store)
        if (reason !== undefined) skip(reason)
        await one.run({
          store,
          runtime,
          another: async () => open(server.url, isComposed),
          async mortal() {
            const proxy = await cutter(server.url)
            opened.push(proxy)
            return { store: open(proxy.url, isComposed), die: () => proxy.cut() }
          },
          passMs: (durationMs) => sleep(runtime.timers, durationMs),
          unique: (label) => `${label}-${runtime.random.id('case')}`,
        })
      })
    }
  })
}

engineSuite('rabbitmq', 'queues in RabbitMQ', () => suite('rabbitmq'))
engineSuite('rabbitmq4', 'queues in RabbitMQ 4', () => suite('rabbitmq4'))
