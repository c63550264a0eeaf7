/**
 * `QueueStore` on Redis. Ready messages are in lists, each consumer has one lease, and scripts handle many messages at once.
 * Idle consumers block in `BLPOP` on a wake-up list, so that one message wakes only one of them.
 *
 * Two operations block the server for a time proportional to the queue's length: cancelling an old ready message (4 ms among
 * 100,000), and parking a key with all the messages that wait behind it.
 *
 * The store is weaker than the port's contract in one case. After a failover to a replica that missed writes, stored messages
 * can be missing, and settled ones can be redelivered.
 */

import type {
  Published,
  QueueCapabilities,
  QueueMessage,
  QueueSettings,
} from '../../core/ports/queue-store.ts'
import { createBatcher } from '../../core/primitives/calls/batcher.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import {
  type ClosableQueueStore,
  openPullConsumers,
} from '../shared/pull-consumer/pull-consumers.ts'
import {
  queueDefaults,
  requireId,
  requireMessage,
  requireQueue,
  requireSettings,
} from '../shared/queue-arguments.ts'
import type { RedisConnection } from './client.ts'
import { createStoredSettings, type StoredSettings } from './namespace/settings.ts'
import { redisQueueAdmin } from './queue/admin.ts'
import { redisConsumer } from './queue/consumer.ts'
import { redisQueueInspection } from './queue/inspection.ts'
import { encodeMessage } from './queue/message.ts'
import { createQueueNames } from './queue/names.ts'
import { publishScript } from './queue/publish-script.ts'
import { cancelledScript, cancelScript, queueKeys } from './queue/scripts.ts'
import { statsScript } from './queue/stats-script.ts'
import { redisQueueValues } from './queue/stored-values.ts'
import type { RunQueueScript } from './queue/types.ts'

export interface RedisQueuesOptions {
  readonly runtime: Runtime
  /** Part of every key. */
  readonly namespace: string
  readonly settings?: StoredSettings
}

const capabilities: QueueCapabilities = {
  delay: 'native',
  delayMaxMs: 3_155_760_000_000,
  delayRounding: 0,
  urgent: 'native',
  onceRemembered: 'native',
  onceWhileWaiting: 'native',
  cancel: 'native',
  orderByKey: 'native',
  deadLetters: 'native',
  lengthMax: 'native',
  ttlMinMs: 100,
  lease: 'timed',
  receipts: 'fenced',
  durability: 'as the server is set: appendfsync, on one machine',
}

const batchMax = 1_000
const resultsByCode: Readonly<Record<string, Published>> = {
  s: 'stored',
  d: 'duplicate',
  r: 'reused',
  f: 'full',
}

/** @param parent the store duplicates this connection, so that large batches do not delay lease renewals. */
export function redisQueues(
  parent: RedisConnection,
  options: RedisQueuesOptions,
): ClosableQueueStore {
  const { runtime, namespace } = options
  const { timers, clock } = runtime
  const connection = parent.duplicate()
  const { settings = createStoredSettings(connection) } = options
  const pullConsumers = openPullConsumers({ runtime, capabilities })
  const names = createQueueNames(connection, namespace)
  const senders = new Map<string, (message: QueueMessage) => Promise<Published>>()

  // Braces keep all keys of a queue in one slot of a Redis Cluster.
  const keyOf = (queue: string, part: string): string => `{${namespace}:queue:${queue}}:${part}`
  const keysByQueue = new Map<string, readonly string[]>()
  const runScript: RunQueueScript = (queue, script, values, extraKey) => {
    const keys = keysByQueue.get(queue) ?? queueKeys.map((part) => keyOf(queue, part))
    keysByQueue.set(queue, keys)
    return connection.script(
      script,
      extraKey === undefined ? keys : [...keys, keyOf(queue, extraKey)],
      values,
    )
  }

  function getSender(queue: string): (message: QueueMessage) => Promise<Published> {
    const existing = senders.get(queue)
    if (existing !== undefined) return existing
    const sender = createBatcher<QueueMessage, Published>({
      defer: timers.defer,
      sizeMax: batchMax,
      inFlightMax: 1, // keeps the order of the calls
      async send(messages) {
        const wallMs = clock.wallMs()
        const values: string[] = []
        for (const message of messages) {
          const { delayMs = 0, urgent = false, once = '', digest = '' } = message
          const how = `${urgent ? 'u' : 'n'}${delayMs}${once}${once && digest}`
          values.push(how, encodeMessage(message, wallMs))
        }
        const reply = String(await runScript(queue, publishScript, values, 'digests'))
        return Array.from(reply, (code) => resultsByCode[code] ?? 'stored')
      },
    })
    senders.set(queue, sender)
    return sender
  }

  return {
    capabilities,
    async declare(queue, requested) {
      requireQueue(queue)
      requireSettings(requested)
      const [stored] = await Promise.all([
        settings.declare(keyOf(queue, 'settings'), { given: requested }),
        names.add(queue),
      ])
      return {
        lengthMax: stored.lengthMax ?? queueDefaults.lengthMax,
        retainMs: stored.retainMs ?? queueDefaults.retainMs,
      } satisfies QueueSettings
    },
    async publish(queue, message) {
      requireQueue(queue)
      requireMessage(message, capabilities)
      return getSender(queue)(message)
    },
    receive(queue, receiveOptions, receiver) {
      requireQueue(queue)
      const consumer = redisConsumer({
        queue,
        connection,
        runtime,
        runScript,
        keyOf,
        ttlMs: receiveOptions.ttlMs,
      })
      return pullConsumers.open(consumer, receiveOptions, receiver)
    },
    async stats(queue) {
      requireQueue(queue)
      const reply = (await runScript(queue, statsScript, [])) as readonly number[]
      const [ready = 0, oldestMs = 0, delayed = 0, inFlight = 0, blocked = 0, dead = 0] = reply
      return { ready, oldestMs, delayed, inFlight, blocked, dead }
    },
    async cancel(queue, id) {
      requireQueue(queue)
      requireId(id)
      return (await runScript(queue, cancelScript, [id], 'digests')) === 1
    },
    async cancelledAgoMs(queue, id) {
      const agoMs = Number(await runScript(queue, cancelledScript, [id]))
      return agoMs < 0 ? undefined : agoMs
    },
    inspection: redisQueueInspection(runScript),
    admin: redisQueueAdmin(runScript, names),
    storedValues: redisQueueValues(runScript, names),
    async close() {
      await pullConsumers.close()
      connection.close()
    },
  }
}
