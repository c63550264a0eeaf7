/**
 * A consumer of one queue in Redis. It has an id, numbers its deliveries, and blocks while the queue is empty.
 *
 * A receipt is `consumer:number`. If the queue has declared the consumer dead, it continues under a new id, so that
 * settlements under the old id have no effect.
 */

import type { Delivery } from '../../../ports/queue-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { InflowSource, SettledDelivery } from '../../shared/inflow/inflow.ts'
import type { RedisConnection } from '../client.ts'
import type { AskQueue } from './ask.ts'
import { decodeMessage } from './message.ts'
import { exchangeScript, returnScript } from './scripts.ts'

export interface RedisConsumerOptions {
  readonly queue: string
  readonly connection: RedisConnection
  readonly runtime: Runtime
  readonly ttlMs: number
  readonly ask: AskQueue
  readonly keyOf: (queue: string, part: string) => string
}

/** The longest time for which an idle consumer blocks. */
const blocksMsMax = 5_000

export function redisConsumer(options: RedisConsumerOptions): InflowSource {
  const { queue, connection, runtime, ttlMs, ask, keyOf } = options
  const { random } = runtime
  // A command that blocks needs a connection of its own.
  const sleeper = connection.another({ blocksMsMax })
  const wakeKey = connection.keyPrefix + keyOf(queue, 'wake')
  let me = random.id('consumer')
  let known = 0

  const deliver = (stored: string, attempt: number): Delivery => {
    known += 1
    const { message, publishedAtMs } = decodeMessage(stored)
    return { message, publishedAtMs, attempt, receipt: `${me}:${known}` }
  }

  const renew = (): void => {
    me = random.id('consumer')
    known = 0
  }

  return {
    abandon: renew,
    async exchange({ settlements, take, inFlight }) {
      const values = [me, ttlMs, take, known, inFlight, ...settlementValues(settlements)]
      const answer = await ask(queue, exchangeScript, values, `consumer:${me}`)
      if (answer === 'gone') {
        renew()
        return { isAlive: false, deliveries: [] }
      }
      const [stored, attempts, lookInMs, silent] = answer as [string[], number[], number, string]
      if (silent !== '') {
        // Requeues the messages of an expired consumer in the background. If that fails, any later exchange finds it again.
        ask(queue, returnScript, [silent, 0], `consumer:${silent}`).catch(() => {})
      }
      return {
        isAlive: true,
        deliveries: stored.map((text, index) => deliver(text, attempts[index] ?? 1)),
        lookInMs: lookInMs < 0 ? undefined : lookInMs,
      }
    },
    async waitForWork(maxMs, signal) {
      if (signal.aborted) return
      const woken = sleeper.command('BLPOP', wakeKey, maxMs / 1_000)
      await new Promise<void>((resolve, reject) => {
        const abort = (): void => resolve()
        signal.addEventListener('abort', abort, { once: true })
        const over = (): void => signal.removeEventListener('abort', abort)
        woken.then(() => resolve(), reject).finally(over)
      })
    },
    async leave() {
      sleeper.close()
      await ask(queue, returnScript, [me, 1], `consumer:${me}`)
    },
  }
}

/** Most settlements acknowledge a message without a key. Those are sent as bare numbers and applied in one step. */
function settlementValues(settlements: readonly SettledDelivery[]): (string | number)[] {
  const done: string[] = []
  const others: (string | number)[] = []
  for (const { delivery, how } of settlements) {
    const number = delivery.receipt.slice(delivery.receipt.indexOf(':') + 1)
    if (how.outcome === 'done' && delivery.message.key === undefined) {
      done.push(number)
      continue
    }
    const delayMs = how.outcome === 'retry' ? how.delayMs : 0
    const counts = how.outcome === 'retry' && how.counts === false ? 0 : 1
    const reason = how.outcome === 'dead' ? how.reason : ''
    const parks = how.outcome === 'dead' && how.parksKey ? 1 : 0
    others.push(number, how.outcome, delayMs, counts, reason, parks)
  }
  return [done.length, ...done, ...others]
}
