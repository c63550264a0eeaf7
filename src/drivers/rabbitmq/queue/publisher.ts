/**
 * Publisher with confirms: a message counts as stored when RabbitMQ has said so. Calls do not wait for each other, so
 * those of one turn of the event loop travel together and are confirmed together.
 */
import { errorText } from '../../../errors/describe-error.ts'
import { type HoldfastError, OutcomeUnknownError, UnavailableError } from '../../../errors.ts'
import type { Timer } from '../../../runtime/clock.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { AmqpConfirmChannel, AmqpMessage, Kept } from '../client.ts'
import type { EncodedMessage } from './message.ts'

export interface Publisher {
  /**
   * @param expiresInMs then it goes where the queue says.
   * @returns `missing`: there is no such queue, and nothing was stored.
   * @throws {UnavailableError} nothing was sent. @throws {OutcomeUnknownError} no confirmation came.
   */
  send(queue: string, message: EncodedMessage, expiresInMs?: number): Promise<'stored' | 'missing'>
}

/** RabbitMQ confirms nothing while a queue has no majority, or while its memory or disk is full. */
const silentMsMax = 30_000

interface Pending {
  readonly sentMs: number
  fail(error: HoldfastError): void
}

export function publisher(
  channels: Kept<AmqpConfirmChannel>,
  { clock, timers }: Runtime,
): Publisher {
  /** By number, in the order in which they were sent. */
  const pending = new Map<string, Pending>()
  const returned = new Set<string>()
  const watched = new WeakSet<AmqpConfirmChannel>()
  let count = 0
  let watch: Timer | undefined

  function watchReturns(channel: AmqpConfirmChannel): void {
    if (watched.has(channel)) return
    watched.add(channel)
    // Comes before the confirmation of the same message.
    channel.on('return', (message) => {
      const number = String((message as AmqpMessage).properties.correlationId)
      if (pending.has(number)) returned.add(number)
    })
  }

  function watchSilence(): void {
    if (watch !== undefined || pending.size === 0) return
    const look = (): void => {
      watch = undefined
      for (const [number, { sentMs, fail }] of pending) {
        if (clock.monotonicMs() - sentMs < silentMsMax) break
        pending.delete(number)
        fail(new OutcomeUnknownError(`RabbitMQ confirmed nothing for ${silentMsMax} ms`))
      }
      watchSilence()
    }
    watch = timers.schedule(silentMsMax / 4, look, { background: true })
  }

  /** After a queue has lost its leader a channel can refuse for ever, while a new one works. */
  function replace(channel: AmqpConfirmChannel): void {
    channels.forget(channel)
    const close = (): Promise<unknown> => channel.close()
    channel
      .waitForConfirms()
      .then(close, close)
      .catch(() => {})
  }

  return {
    async send(queue, { content, properties }, expiresInMs) {
      const channel = await channels.get()
      watchReturns(channel)
      count += 1
      const correlationId = String(count)
      const expiration = expiresInMs === undefined ? {} : { expiration: String(expiresInMs) }
      const options = {
        ...properties,
        ...expiration,
        ...{ correlationId, persistent: true, mandatory: true },
      }
      return new Promise((resolve, reject) => {
        const confirmed = (error: unknown): void => {
          const isMissing = returned.delete(correlationId)
          if (!pending.delete(correlationId)) return // it was given up
          if (!error) resolve(isMissing ? 'missing' : 'stored')
          else {
            if (errorText(error).includes('nacked')) replace(channel)
            reject(new OutcomeUnknownError('RabbitMQ did not confirm a message', { cause: error }))
          }
        }
        pending.set(correlationId, { sentMs: clock.monotonicMs(), fail: reject })
        watchSilence()
        try {
          channel.sendToQueue(queue, content, options, confirmed)
        } catch (cause) {
          pending.delete(correlationId)
          channels.forget(channel)
          reject(new UnavailableError('the connection to RabbitMQ has just ended', { cause }))
        }
      })
    },
  }
}
