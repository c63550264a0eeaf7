/**
 * Handlers on the real event loop: async context, and handlers that compute.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { type HoldfastNode, holdfast } from '../../../../src/index.ts'
import { eventRecorder, type RecordedEvent } from '../../../../src/testing/event-recorder.ts'

const compute = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
const numbers = (length) => Array.from({ length }, (_, payload) => ({ payload }))

const kinds = {
  queue(node, handler, options) {
    const made = queue(node, 'orders')
    made.consume(handler, { concurrency: 16, ...options })
    return made
  },
  batch(node, handler, options) {
    const made = queue(node, 'orders')
    made.consumeAll(([{ payload }], batch) => handler(payload, batch), { batchMax: 1, ...options })
    return made
  },
  topic(node, handler, options) {
    const made = topic(node, 'orders')
    made.group('mail').consume(handler, { concurrency: 16, ...options })
    return made
  },
}

let folder: string
let node: HoldfastNode
let events: RecordedEvent[]
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'holdfast-turns-'))
  const heard = eventRecorder()
  events = heard.events
  node = holdfast({
    namespace: 'test',
    otherwise: sqlite(join(folder, 'test.db')),
    observe: [heard.observer],
  })
})
afterEach(async () => {
  await node.stop()
  rmSync(folder, { recursive: true })
})

describe.each(Object.entries(kinds))('%s', (_, consume) => {
  it('starts each handler without the context of another message or of a caller', async () => {
    const tenant = new AsyncLocalStorage()
    const found = []
    await tenant.run('caller', async () => {
      const sender = consume(node, (payload) => {
        found.push(tenant.getStore())
        tenant.enterWith(payload)
      })
      await node.start()
      await sender.sendAll(numbers(40))
    })
    await expect.poll(() => found.length).toBe(40)
    expect(new Set(found)).toEqual(new Set([undefined]))
  })

  it('keeps its leases while handlers compute for longer than ttlMs in all', async () => {
    const runs = []
    const handler = async (payload) => {
      await null
      compute(200)
      runs.push(payload)
    }
    await consume(node, handler, { ttlMs: 2_500 }).sendAll(numbers(16))
    await node.start()
    await expect.poll(() => runs.length).toBeGreaterThanOrEqual(16)
    await node.stop()
    expect(runs).toHaveLength(16)
    expect(events.filter(({ name }) => /Lost/.test(name))).toEqual([])
  })
})

it('does not start a message whose lease was lost while it waited for its turn', async () => {
  const runs = []
  const handler = (payload, { signal }) => {
    runs.push({
      payload,
      losses: events.filter(({ name }) => name === 'deliveryLost').length,
      isAborted: signal.aborted,
    })
    if (runs.length === 1) compute(1_200)
  }
  await kinds.queue(node, handler, { ttlMs: 1_000 }).sendAll(numbers(4))
  await node.start()
  await expect.poll(() => new Set(runs.map(({ payload }) => payload)).size).toBe(4)
  for (const { losses, isAborted } of runs.slice(1)) {
    expect(losses).toBeGreaterThanOrEqual(3)
    expect(isAborted).toBe(false)
  }
})

it('many consumers cause no warning of a listener leak', async () => {
  const warnings = []
  const warned = ({ message }) => warnings.push(message)
  process.on('warning', warned)
  const news = topic(node, 'news')
  const handled = []
  const count = (payload) => void handled.push(payload)
  for (let index = 0; index < 30; index++) {
    queue(node, `queue-${index}`).consume(count, { concurrency: 1 })
    news.group(`group-${index}`).consume(count, { concurrency: 1 })
  }
  await node.start()
  await news.send(1)
  await expect.poll(() => handled.length).toBe(30)
  await node.stop()
  process.off('warning', warned)
  expect(warnings.filter((message) => /listeners/.test(message))).toEqual([])
})
