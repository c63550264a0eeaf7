/**
 * Publishes a message to a route. It creates missing queues that Holdfast owns, and explains rejections.
 */
import {
  ConfigurationError,
  LimitExceededError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { isForbidden, missingError } from '../errors.ts'
import type { EncodedMessage } from '../wire/message.ts'
import type { SendOptions } from '../wire/publisher.ts'
import type { Broker } from './broker.ts'
import type { Route } from './topology.ts'

export interface StoredMessage {
  /** Resolves when the message would survive a server crash. It is absent if that is already so. */
  readonly lasting?: Promise<void>
}

const stored: StoredMessage = {}

/** @returns `full`: the queue rejected the message. */
export async function publishToRoute(
  broker: Broker,
  route: Route,
  message: EncodedMessage,
  options?: SendOptions,
): Promise<StoredMessage | 'full'> {
  const { publisher, commands } = broker
  const { queue, make } = route
  const sent = await publisher.send(route, message, options)
  if (sent === 'stored') return stored
  if (sent === 'rejected') return classifyRejection(broker, route)
  if (queue === undefined) {
    throw new ConfigurationError(
      `the exchange "${route.exchange}" of RabbitMQ is missing, or routes the message with the routing key "${route.routingKey}" to no queue; nothing was stored`,
      { details: { exchange: route.exchange, routingKey: route.routingKey } },
    )
  }
  if (make === undefined) throw missingError(`the queue "${queue}"`)
  const connection = await publisher.connection.get()
  await make()
  const retried = await publisher.send(route, message, options)
  if (retried === 'rejected') return classifyRejection(broker, route)
  if (retried === 'missing')
    throw new UnavailableError(`another client is deleting the queue "${queue}" in RabbitMQ`)
  const lasting = commands.whenDurable(queue).then(async () => {
    // If it cannot be opened, the old connection is gone as well.
    if ((await publisher.connection.get().catch(() => undefined)) === connection) return
    throw new OutcomeUnknownError(
      `RabbitMQ disconnected while the queue "${queue}" was being created`,
    )
  })
  return { lasting }
}

/** RabbitMQ gives no reason. A queue that still answers has not crashed with the message. */
async function classifyRejection(
  { commands }: Broker,
  { queue, exchange }: Route,
): Promise<'full'> {
  if (queue === undefined) {
    throw new OutcomeUnknownError(
      `a queue behind the exchange "${exchange}" of RabbitMQ rejected the message: it is full (reject-publish) or unavailable. Other queues may have stored it`,
    )
  }
  const isResponding = await commands.ready(queue).then((count) => count !== undefined, isForbidden)
  if (isResponding) return 'full'
  throw new OutcomeUnknownError(
    `the queue "${queue}" of RabbitMQ failed before it confirmed the message`,
  )
}

export const fullError = ({ queue }: Route): Error =>
  new LimitExceededError(
    `the queue "${queue}" of RabbitMQ rejects messages: it is at its max-length with reject-publish, or has no leader`,
  )
