/**
 * One channel in confirm mode, and the messages that wait for their confirms on it.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError, UnavailableError } from '../../../core/errors/errors.ts'
import type { AmqpConfirmChannel, AmqpMessage } from '../client.ts'
import type { EncodedMessage } from './message.ts'

export interface Target {
  readonly exchange: string
  readonly routingKey: string
}

/** `missing`: there is no such exchange, or it has no queue for the message. `rejected`: a queue did not take it. */
export type SendResult = 'stored' | 'missing' | 'rejected'

export interface Publication {
  readonly target: Target
  readonly message: EncodedMessage
  readonly expiresInMs: number | undefined
  readonly blocked: (() => void) | undefined
  sentMs: number
  isReturned?: boolean
  resolve(sent: SendResult): void
  reject(error: unknown): void
}

export interface ConfirmChannel {
  /** In the order in which they were sent. */
  readonly pending: ReadonlySet<Publication>
  /** @throws {UnavailableError | InvalidArgumentError} nothing was sent. */
  publish(publication: Publication): void
  forget(publication: Publication): void
  hasConfirmed(): boolean
}

export interface ChannelEvents {
  /** New messages need another channel. May be called repeatedly. */
  retired(): void
  /** @param failure what the server said, if it closed the channel. */
  closed(failure: unknown, unconfirmed: readonly Publication[]): void
}

export function trackConfirms(channel: AmqpConfirmChannel, events: ChannelEvents): ConfirmChannel {
  const pending = new Set<Publication>()
  let failure: unknown
  let hasConfirmed = false
  let isRetired = false

  channel.on('error', (error) => {
    failure ??= error
  })
  channel.on('close', () => {
    const unconfirmed = [...pending]
    pending.clear()
    events.retired()
    events.closed(failure, unconfirmed)
  })
  // A return comes before the confirm of its message, and has no sequence number.
  channel.on('return', (returned) => {
    for (const publication of pending) {
      if (publication.isReturned || !isSame(publication, returned as AmqpMessage)) continue
      publication.isReturned = true
      return
    }
  })

  function forget(publication: Publication): void {
    pending.delete(publication)
    if (isRetired && pending.size === 0) channel.close().catch(() => {}) // gone already
  }

  function onConfirm(publication: Publication, error: unknown): void {
    if (error && !errorMessage(error).includes('nacked')) return // 'close' follows
    hasConfirmed = true
    if (error) {
      // After a queue has lost its leader a channel can refuse for ever, while a new one works.
      isRetired = true
      events.retired()
    }
    forget(publication)
    if (error) publication.resolve('rejected')
    else publication.resolve(publication.isReturned ? 'missing' : 'stored')
  }

  return {
    pending,
    forget,
    hasConfirmed: () => hasConfirmed,
    publish(publication) {
      const { target, message, expiresInMs } = publication
      const options = {
        ...message.properties,
        expiration: expiresInMs,
        persistent: true,
        mandatory: true,
      }
      try {
        channel.publish(target.exchange, target.routingKey, message.content, options, (error) =>
          onConfirm(publication, error),
        )
      } catch (cause) {
        if (cause instanceof RangeError || cause instanceof TypeError) {
          const reason = errorMessage(cause)
          throw new InvalidArgumentError(`amqplib cannot encode the message: ${reason}`, { cause })
        }
        events.retired()
        throw new UnavailableError('the connection to RabbitMQ has just ended', { cause })
      }
      pending.add(publication)
    },
  }
}

/** Two messages that are equal in all of this are routed alike, so it does not matter which is taken. */
function isSame({ target, message }: Publication, returned: AmqpMessage): boolean {
  const { messageId, headers = {} } = message.properties
  return (
    messageId === returned.properties.messageId &&
    target.routingKey === returned.fields.routingKey &&
    Object.entries(headers).every(
      ([name, value]) => typeof value !== 'string' || value === returned.properties.headers?.[name],
    ) &&
    Buffer.compare(message.content, returned.content) === 0
  )
}
