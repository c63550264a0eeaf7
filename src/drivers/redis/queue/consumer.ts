/**
 * A consumer of one queue in Redis. It has an id, numbers its deliveries, and blocks while the queue is empty.
 *
 * A receipt is `consumer:number`. If the queue has declared the consumer dead, it continues under a new id, so that
 * settlements under the old id have no effect.
 */

import type { Delivery } from '../../../core/ports/queue-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { PullSource, SettledDelivery } from '../../shared/pull-consumer/pull-consumer.ts'
import type { RedisConnection } from '../client.ts'
import { exchangeScript, requeueScript } from './consumer-scripts.ts'
import { decodeMessage } from './message.ts'
import type { RunQueueScript } from './types.ts'

export interface RedisConsumerOptions {
  readonly queue: string
  readonly connection: RedisConnection
  readonly runtime: Runtime
  readonly ttlMs: number
  readonly runScript: RunQueueScript
  readonly keyOf: (queue: string, part: string) => string
}

/** The longest time for which an idle consumer blocks. */
const blocksMsMax = 5_000

export function redisConsumer(options: RedisConsumerOptions): PullSource {
  const { queue, connection, runtime, ttlMs, runScript, keyOf } = options
  const { random } = runtime
  // A command that blocks needs a connection of its own.
  const blockingConnection = connection.duplicate({ blocksMsMax })
  const wakeKey = connection.keyPrefix + keyOf(queue, 'wake')
  let consumerId = random.id('consumer')
  let lastDelivery = 0

  const toDelivery = (stored: string, attempt: number): Delivery => {
    lastDelivery += 1
    const { message, publishedAtMs } = decodeMessage(stored)
    return { message, publishedAtMs, attempt, receipt: `${consumerId}:${lastDelivery}` }
  }

  const resetIdentity = (): void => {
    consumerId = random.id('consumer')
    lastDelivery = 0
  }

  return {
    abandon: resetIdentity,
    async exchange({ settlements, take, inFlight }) {
      const values = [
        consumerId,
        ttlMs,
        take,
        lastDelivery,
        inFlight,
        ...encodeSettlements(settlements),
      ]
      const reply = await runScript(queue, exchangeScript, values, `consumer:${consumerId}`)
      if (reply === 'gone') {
        resetIdentity()
        return { isAlive: false, deliveries: [] }
      }
      const [stored, attempts, pollInMs, expiredId] = reply as [string[], number[], number, string]
      if (expiredId !== '') {
        // Requeues the messages of an expired consumer in the background. If that fails, any later exchange finds it again.
        runScript(queue, requeueScript, [expiredId, 0], `consumer:${expiredId}`).catch(() => {})
      }
      return {
        isAlive: true,
        deliveries: stored.map((text, index) => toDelivery(text, attempts[index] ?? 1)),
        pollInMs: pollInMs < 0 ? undefined : pollInMs,
      }
    },
    async waitForWork(maxMs, signal) {
      if (signal.aborted) return
      const woken = blockingConnection.command('BLPOP', wakeKey, maxMs / 1_000)
      await new Promise<void>((resolve, reject) => {
        const abort = (): void => resolve()
        signal.addEventListener('abort', abort, { once: true })
        const removeListener = (): void => signal.removeEventListener('abort', abort)
        woken.then(() => resolve(), reject).finally(removeListener)
      })
    },
    async leave() {
      blockingConnection.close()
      await runScript(queue, requeueScript, [consumerId, 1], `consumer:${consumerId}`)
    },
  }
}

/**
 * Most settlements acknowledge a message without a key. Those are sent first, as their count and bare numbers, and are
 * applied in one step. Each other settlement takes six arguments.
 */
function encodeSettlements(settlements: readonly SettledDelivery[]): (string | number)[] {
  const done: string[] = []
  const others: (string | number)[] = []
  for (const { delivery, settlement } of settlements) {
    const number = delivery.receipt.slice(delivery.receipt.indexOf(':') + 1)
    if (settlement.outcome === 'done' && delivery.message.key === undefined) {
      done.push(number)
      continue
    }
    const delayMs = settlement.outcome === 'retry' ? settlement.delayMs : 0
    const counts = settlement.outcome === 'retry' && settlement.counts === false ? 0 : 1
    const reason = settlement.outcome === 'dead' ? settlement.reason : ''
    const parks = settlement.outcome === 'dead' && settlement.parksKey ? 1 : 0
    others.push(number, settlement.outcome, delayMs, counts, reason, parks)
  }
  return [done.length, ...done, ...others]
}
