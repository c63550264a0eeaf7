/**
 * Topology of a queue: where its messages, retries and dead letters go, and which of those places Holdfast may create.
 */
import { ConfigurationError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { ExistingRabbitmqQueue } from '../options.ts'
import type { QueueCommands } from '../wire/commands.ts'
import type { Target } from '../wire/confirm-channel.ts'
import { isShort, routingKeyHeader, type TextHeaders } from '../wire/headers.ts'
import { queueNames } from './names.ts'

export interface Route extends Target {
  /** The queue that takes the message. Absent for an existing exchange. */
  readonly queue?: string
  /** Creates the queue. It is absent for resources that other programs own. */
  readonly make?: () => Promise<unknown>
}

export interface QueueRoute extends Route {
  readonly queue: string
}

export interface Topology {
  readonly settings: string
  /** Absent if only an exchange is known. */
  readonly ready: QueueRoute | undefined
  readonly dead: QueueRoute
  /** @throws {ConfigurationError} only an exchange is known. */
  consumed(): QueueRoute
  /**
   * The route for a new message.
   * @param stepMs The step of its delay, if it has one.
   */
  send(headers: TextHeaders | undefined, stepMs?: number): Route
  retry(stepMs: number): QueueRoute
  /** The queues in which messages may wait. */
  delayQueues(steps: readonly number[]): readonly string[]
}

const existingQueue = (queue: string): QueueRoute => ({ exchange: '', routingKey: queue, queue })

const ownQueue = (commands: QueueCommands, queue: string, extraArguments?: object): QueueRoute => ({
  ...existingQueue(queue),
  make: () => commands.ensureQueue(queue, extraArguments),
})

const deadLettersTo = (exchange: string, routingKey?: string): object => ({
  'x-dead-letter-exchange': exchange,
  'x-dead-letter-routing-key': routingKey,
})

const expiresInto = (exchange: string, routingKey?: string): object => ({
  ...deadLettersTo(exchange, routingKey),
  'x-dead-letter-strategy': 'at-least-once',
  'x-overflow': 'reject-publish', // needed for that strategy
})

/** Holdfast limits its handlers itself, with `holdMaxMs`. RabbitMQ before 3.12 ignores this. */
const noConsumerTimeout = { 'x-consumer-timeout': 2_147_483_647 }

export function ownTopology(commands: QueueCommands, namespace: string, name: string): Topology {
  const names = queueNames(namespace, name)
  // What a policy removes from the queue, by a delivery limit for example, becomes a dead letter.
  const ready = ownQueue(commands, names.ready, {
    ...deadLettersTo('', names.dead),
    ...noConsumerTimeout,
  })
  const retry = (stepMs: number): QueueRoute =>
    ownQueue(commands, names.waiting(stepMs), expiresInto('', names.ready))
  return {
    settings: names.settings,
    ready,
    dead: ownQueue(commands, names.dead),
    consumed: () => ready,
    send: (_, stepMs) => (stepMs === undefined ? ready : retry(stepMs)),
    retry,
    delayQueues: (steps) => steps.map(names.waiting),
  }
}

export function existingTopology(
  commands: QueueCommands,
  namespace: string,
  name: string,
  { queue, exchange, routingKey, delayQueue, deadLetterQueue }: ExistingRabbitmqQueue,
): Topology {
  const toQueue = queueNames(namespace, name, `queue ${queue}`)
  const toExchange = queueNames(namespace, name, `exchange ${exchange}`)

  function consumed(): QueueRoute {
    if (queue !== undefined) return existingQueue(queue)
    throw new ConfigurationError(
      `existing["${name}"] of rabbitmq() has only an exchange; add the queue to consume`,
    )
  }

  function retry(stepMs: number): QueueRoute {
    if (delayQueue !== undefined) return existingQueue(delayQueue)
    return ownQueue(commands, toQueue.waiting(stepMs), expiresInto('', consumed().queue))
  }

  /** A message keeps its routing key through a fanout exchange, and when it expires. */
  function delayedRoute(target: Target, stepMs: number): Route {
    const delayName = toExchange.waiting(stepMs)
    async function make(): Promise<void> {
      await commands.ensureQueue(delayName, expiresInto(target.exchange))
      await commands.run(async (channel) => {
        await channel.assertExchange(delayName, 'fanout', { durable: true })
        await channel.bindQueue(delayName, delayName, '')
      })
    }
    return { exchange: delayName, routingKey: target.routingKey, queue: delayName, make }
  }

  return {
    settings: toQueue.settings,
    ready: queue === undefined ? undefined : existingQueue(queue),
    dead:
      deadLetterQueue === undefined
        ? ownQueue(commands, toQueue.dead)
        : existingQueue(deadLetterQueue),
    consumed,
    send(headers, stepMs) {
      if (exchange === undefined) return stepMs === undefined ? consumed() : retry(stepMs)
      const target = { exchange, routingKey: routingKey ?? routingKeyOf(headers) }
      if (stepMs === undefined) return target
      const leadsToExchange = delayQueue !== undefined && queue === undefined
      return leadsToExchange ? existingQueue(delayQueue) : delayedRoute(target, stepMs)
    },
    retry,
    delayQueues(steps) {
      const names: string[] = []
      if (delayQueue !== undefined) names.push(delayQueue)
      else if (queue !== undefined) names.push(...steps.map(toQueue.waiting))
      if (exchange !== undefined) names.push(...steps.map(toExchange.waiting))
      return names
    },
  }
}

function routingKeyOf(headers: TextHeaders | undefined): string {
  const key = headers?.[routingKeyHeader] ?? ''
  if (isShort(key)) return key
  throw new InvalidArgumentError(
    `the header ${routingKeyHeader} has ${Buffer.byteLength(key)} bytes; expected at most 255`,
  )
}
