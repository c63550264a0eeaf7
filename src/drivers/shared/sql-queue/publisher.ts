/**
 * Publishes to one queue on a SQL server. The calls of one event loop turn become one insert and one commit, as far as
 * they fit into a request. A consumer is woken after the commit.
 */
import type { Published, QueueMessage } from '../../../core/ports/queue-store.ts'
import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { isolateBlocked } from '../connection/blocked-requests.ts'
import { reportSweep } from '../connection/outages.ts'
import {
  idsPurgedPerPublish,
  type SqlQueue,
  type SqlQueueEngine,
  type WithQueue,
} from './engine.ts'

const batchMax = 1_000
const purgeTask = 'the deletion of expired message ids'
/** The cost of a length check grows with the queue, so it gets at most this share of the time. */
const lengthCheck = { everyMs: 100, share: 0.02 } as const

export function sqlPublisher(
  engine: SqlQueueEngine,
  { clock, timers }: Runtime,
  withQueue: WithQueue,
): (message: QueueMessage) => Promise<Published> {
  const wake = engine.ensureWake ?? engine.wake
  let isFull = false
  let checkAtMs = 0

  async function checkLength(queue: SqlQueue): Promise<void> {
    const startMs = clock.monotonicMs()
    if (startMs < checkAtMs) return
    isFull = await engine.isFull(queue)
    const endMs = clock.monotonicMs()
    checkAtMs = endMs + Math.max(lengthCheck.everyMs, (endMs - startMs) / lengthCheck.share)
  }

  function toRow(message: QueueMessage, index: number): object {
    const { id, body, key, headers, delayMs = 0, urgent = false, once, digest } = message
    return {
      n: index,
      i: id,
      b: body,
      k: key,
      h: headers && JSON.stringify(headers),
      t: Math.floor(clock.wallMs()),
      d: delayMs,
      u: engine.flag(urgent),
      o: once,
      g: digest,
    }
  }

  async function store(
    queue: SqlQueue,
    messages: readonly QueueMessage[],
    lockTimeoutMs: number,
  ): Promise<Published[]> {
    const json = JSON.stringify(messages.map(toRow))
    if (messages.every(({ once, key }) => once === undefined && key === undefined)) {
      await engine.publish(queue, json)
      await wake(queue)
      return messages.map(() => 'stored')
    }
    const ids = messages.filter(({ once }) => once === 'remembered').length
    // A failure here is not the outcome of the send, so it is reported as one of background work.
    if (ids >= idsPurgedPerPublish) {
      await reportSweep(engine.outages(purgeTask), engine.purgeIds(queue, ids))
    }
    const published = messages.map((): Published => 'duplicate')
    for (const index of await engine.publishChecked(queue, json, lockTimeoutMs)) {
      if (index >= 0) published[index] = 'stored'
      else published[-1 - index] = 'reused'
    }
    if (published.includes('stored')) await wake(queue)
    return published
  }

  const send = isolateBlocked<QueueMessage, Published>({
    timers,
    isLockTimeout: (error) => engine.hasLockTimeouts && engine.isLockTimeout(error),
    keyOf: ({ key, id }) => key ?? id,
    send: (messages, lockTimeoutMs) => withQueue((queue) => store(queue, messages, lockTimeoutMs)),
  })
  return createBatcher<QueueMessage, Published>({
    defer: timers.defer,
    sizeMax: batchMax,
    inFlightMax: 1, // keeps the order of the calls
    async send(messages) {
      await withQueue(checkLength)
      if (isFull) return messages.map(() => 'full')
      if (engine.split === undefined) return send(messages)
      const results: (Published | Promise<Published>)[] = []
      for (const part of engine.split(messages)) results.push(...(await send(part)))
      return results
    },
  })
}
