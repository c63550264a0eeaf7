/**
 * One queue of the store: its declaration, its new messages, the copies of its retries and dead letters, and its figures.
 *
 * A delayed message waits in the delay queue of its step, a rounded delay, and expires from there into the ready queue.
 * AMQP cannot list queues, so the steps in use are recorded with the settings, where `stats` finds them.
 */
import type {
  Published,
  QueueMessage,
  QueueSettings,
  QueueStats,
  Settlement,
} from '../../../core/ports/queue-store.ts'
import { queueDefaults } from '../../shared/queue-arguments.ts'
import { isForbidden, isMissing, missingError } from '../errors.ts'
import type { ExistingRabbitmqQueue } from '../options.ts'
import {
  deadCopy,
  encodeOwn,
  encodePlain,
  type ReceivedMessage,
  retryCopy,
} from '../wire/message.ts'
import type { Broker } from './broker.ts'
import { type QueueDepth, queueDepth } from './depth.ts'
import { waitStepMs } from './names.ts'
import { fullError, publishToRoute, type StoredMessage } from './publish-to-route.ts'
import { settingsRegister } from './settings.ts'
import { existingTopology, ownTopology, type Route, type Topology } from './topology.ts'

/** Where a delivery goes next. */
export interface Move {
  readonly received: ReceivedMessage
  /** Includes the current attempt. */
  readonly attempts: number
  readonly how: Exclude<Settlement, { outcome: 'done' }>
  /** Called when a resource alarm blocks the copy. */
  blocked(): void
}

export interface OpenedQueue {
  readonly topology: Topology
  readonly existing: ExistingRabbitmqQueue | undefined
  readonly depth: QueueDepth
  declare(wanted: Partial<QueueSettings>): Promise<QueueSettings>
  publish(message: QueueMessage): Promise<Published>
  /** Resolves when the copy is stored. */
  move(move: Move): Promise<StoredMessage>
  stats(): Promise<Omit<QueueStats, 'inFlight' | 'blocked'>>
}

export interface OpenQueueOptions {
  readonly namespace: string
  readonly name: string
  readonly existing: ExistingRabbitmqQueue | undefined
  readonly rawBodies: boolean
}

/** RabbitMQ logs an error for each check of a missing queue, so the result is cached. */
const missingCacheMs = 5_000

export function openQueue(broker: Broker, params: OpenQueueOptions): OpenedQueue {
  const { commands, runtime } = broker
  const { clock } = runtime
  const { namespace, name, existing, rawBodies } = params
  const topology = existing
    ? existingTopology(commands, namespace, name, existing)
    : ownTopology(commands, namespace, name)
  const { ready, dead } = topology
  const settings = settingsRegister(broker, topology.settings)
  const depth = queueDepth(clock, countReady)
  const sending = broker.outages(`sending to the queue "${name}" in RabbitMQ`)
  const recording = broker.outages(
    `counting the delayed messages of the queue "${name}" in RabbitMQ`,
  )
  const missingUntilMs = new Map<string, number>()
  const hasSteps = topology.delayQueues([1]).length > topology.delayQueues([]).length
  /** An existing queue has the limits of its owner, unless one is asked for. */
  let isLimited = existing === undefined

  async function countReady(): Promise<number> {
    if (ready === undefined) return 0
    const count = await commands.ready(ready.queue)
    if (count === undefined && existing) throw missingError(`the queue "${ready.queue}"`)
    return count ?? 0
  }

  /** For queues that Holdfast creates at their first use. The user of an existing queue may have no access to them. */
  async function countIfExists(queue: string): Promise<number | undefined> {
    if (clock.monotonicMs() < (missingUntilMs.get(queue) ?? 0)) return undefined
    const count = await commands.ready(queue).catch((error: unknown) => {
      if (!existing || !isForbidden(error)) throw error
    })
    if (count === undefined && existing)
      missingUntilMs.set(queue, clock.monotonicMs() + missingCacheMs)
    return count ?? undefined
  }

  /** Records the delay step, so that `stats` counts its queue. */
  async function recordStep({ queue, make }: Route, stepMs: number): Promise<void> {
    missingUntilMs.delete(queue ?? '')
    if (make === undefined || settings.hasStep(stepMs)) return
    missingUntilMs.delete(topology.settings)
    await settings.addStep(stepMs).then(recording.recovered, recording.failed)
  }

  async function declareOwn(): Promise<void> {
    await Promise.all([ready?.make?.(), dead.make?.()])
  }

  return {
    topology,
    existing,
    depth,
    async declare(wanted) {
      const overrides: Partial<QueueSettings> = Object.fromEntries(
        Object.entries(wanted).filter(([, value]) => value !== undefined),
      )
      const [effective] = await (existing
        ? Promise.all([{ ...queueDefaults, ...overrides }, requireExisting(broker, existing)])
        : Promise.all([settings.update(overrides), declareOwn()]))
      await Promise.all(
        [ready?.queue ?? '', dead.queue, topology.settings].map(commands.whenDurable),
      )
      const { lengthMax, retainMs } = effective
      if (existing && overrides.lengthMax === undefined) return { lengthMax, retainMs }
      isLimited = true
      depth.setLimit(lengthMax)
      await depth.measure()
      return { lengthMax, retainMs }
    },
    async publish(message) {
      const { delayMs = 0, headers } = message
      const stepMs = delayMs > 0 ? waitStepMs(delayMs) : undefined
      const route = topology.send(headers, stepMs)
      const encoded = existing
        ? encodePlain(message, clock.wallMs())
        : encodeOwn(message, clock.wallMs(), rawBodies)
      if (isLimited && (await depth.isFull())) return 'full'
      const stored = await publishToRoute(broker, route, encoded, {
        expiresInMs: delayMs || undefined,
      })
      if (stored === 'full') {
        sending.failed(fullError(route))
        return 'full'
      }
      sending.recovered()
      if (stepMs !== undefined) await Promise.all([stored.lasting, recordStep(route, stepMs)])
      else if (stored.lasting !== undefined) await stored.lasting
      return 'stored'
    },
    async move(move) {
      const { route, copy, delayMs } = copyFor(broker, topology, move)
      const options = { expiresInMs: delayMs || undefined, blocked: move.blocked }
      const stored = await publishToRoute(broker, route, copy, options)
      if (stored === 'full') throw fullError(route)
      missingUntilMs.delete(route.queue)
      if (delayMs > 0) void recordStep(route, waitStepMs(delayMs))
      return stored
    },
    async stats() {
      const measured = await depth.measure() // first, so that later sends are not counted
      const hasRegister =
        !existing || (hasSteps && (await countIfExists(topology.settings)) !== undefined)
      const steps = hasRegister ? (await settings.read(existing !== undefined)).waitSteps : []
      const waiting = await Promise.all(topology.delayQueues(steps).map(countIfExists))
      const delayed = waiting.reduce<number>((sum, count) => sum + (count ?? 0), 0)
      return { ...measured, delayed, dead: (await countIfExists(dead.queue)) ?? 0 }
    },
  }
}

function copyFor(broker: Broker, topology: Topology, { received, attempts, how }: Move) {
  const ready = topology.consumed()
  if (how.outcome === 'dead') {
    const death = {
      reason: how.reason,
      attempts,
      position: broker.nextPosition(),
      source: ready.queue,
    }
    return { route: topology.dead, copy: deadCopy(received, death), delayMs: 0 }
  }
  const { delayMs } = how
  const counted = attempts - (how.counts === false ? 1 : 0)
  if (delayMs === 0) return { route: ready, copy: retryCopy(received, counted), delayMs }
  const route = topology.retry(waitStepMs(delayMs))
  return { route, copy: retryCopy(received, counted, ready.queue), delayMs }
}

/**
 * Since 4.2.6, RabbitMQ allows the check only with a permission for the resource. Without one, the first use finds a missing
 * resource.
 */
async function requireExisting(
  { commands }: Broker,
  existing: ExistingRabbitmqQueue,
): Promise<void> {
  const { queue, delayQueue, deadLetterQueue, exchange } = existing
  const missing = (what: string) => (error: unknown) => {
    if (!isForbidden(error)) throw isMissing(error) ? missingError(what, error) : error
  }
  for (const name of [queue, delayQueue, deadLetterQueue]) {
    if (name === undefined) continue
    await commands.run((channel) => channel.checkQueue(name)).catch(missing(`the queue "${name}"`))
  }
  if (exchange === undefined) return
  await commands
    .run((channel) => channel.checkExchange(exchange))
    .catch(missing(`the exchange "${exchange}"`))
}
