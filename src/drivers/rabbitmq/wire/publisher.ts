/**
 * Publishes with confirms: a message is stored once RabbitMQ has confirmed it. Calls are pipelined. The publisher has its own
 * connection, because a memory or disk alarm blocks it, and one channel for each exchange, because an error closes the
 * channel.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { Outages } from '../../shared/connection/outages.ts'
import {
  type AmqpConnection,
  type ConnectAmqp,
  frameBytesOf,
  openConfirmChannel,
  type Reconnecting,
  reconnectingConnection,
} from '../client.ts'
import { amqpError, isForbidden, isMissing } from '../errors.ts'
import {
  type ConfirmChannel,
  type Publication,
  type SendResult,
  type Target,
  trackConfirms,
} from './confirm-channel.ts'
import { fitToFrame } from './frame.ts'
import type { EncodedMessage } from './message.ts'

export interface SendOptions {
  /** After this time, the queue dead-letters the message. */
  readonly expiresInMs?: number | undefined
  /**
   * Called when a resource alarm blocks the message. If this is set, a message that was sent waits until the alarm ends, and
   * an unsent one fails immediately.
   */
  readonly blocked?: (() => void) | undefined
}

export interface Publisher {
  /**
   * @throws {UnavailableError} nothing was sent. @throws {OutcomeUnknownError} no confirm came.
   * @throws {ConfigurationError | InvalidArgumentError} RabbitMQ refused it.
   */
  send(target: Target, message: EncodedMessage, options?: SendOptions): Promise<SendResult>
  /** As `send`, but rejects as soon as an alarm holds the message up. */
  sendNow(target: Target, message: EncodedMessage): Promise<SendResult>
  isBlocked(): boolean
  readonly connection: Reconnecting<AmqpConnection>
}

export const commandHeartbeat = 5
/** RabbitMQ confirms nothing while a queue has no majority, or during an alarm. */
const confirmTimeoutMs = 30_000
/** Memory alarms often pass within seconds, so a new message waits this long, unsent. */
const alarmWaitMs = 10_000
/** The operator may raise `max_message_size`. */
const sizeLimitTtlMs = 60_000

export function publisher(
  connect: ConnectAmqp,
  { clock, timers }: Runtime,
  outages: Outages,
): Publisher {
  const channels = new Map<string, Promise<ConfirmChannel>>()
  /** Includes retired channels that still wait for confirms. */
  const open = new Set<ConfirmChannel>()
  let alarm: string | undefined
  const waiting = new Set<() => void>()
  let size = { bytesMax: Number.POSITIVE_INFINITY, untilMs: 0 }
  let frameBytes = Number.POSITIVE_INFINITY
  let isWatching = false
  const alarmText = (): string => `RabbitMQ blocks publishers during a resource alarm (${alarm})`
  const pending = (): Publication[] => [...open].flatMap((channel) => [...channel.pending])

  const connection = reconnectingConnection(connect, commandHeartbeat, timers, (opened) => {
    frameBytes = frameBytesOf(opened)
    const publishing = outages('publishing to RabbitMQ')
    opened.on('blocked', (reason) => {
      alarm = typeof reason === 'string' ? reason : 'no reason given'
      publishing.failed(new UnavailableError(alarmText()))
      for (const { blocked } of pending()) blocked?.()
    })
    opened.on('unblocked', () => {
      endAlarm()
      for (const publication of pending()) publication.sentMs = clock.monotonicMs()
      publishing.recovered()
    })
    opened.on('close', endAlarm)
  })

  function endAlarm(): void {
    alarm = undefined
    for (const wake of waiting) wake()
  }

  async function waitOutAlarm(): Promise<void> {
    let wake = (): void => {}
    const ended = new Promise<void>((resolve) => {
      wake = resolve
    })
    waiting.add(wake)
    await settledWithin(timers, alarmWaitMs, ended)
    waiting.delete(wake)
  }

  function watchTimeouts(): void {
    if (isWatching) return
    isWatching = true
    const check = (): void => {
      isWatching = false
      for (const channel of open) {
        for (const publication of channel.pending) {
          if (clock.monotonicMs() - publication.sentMs < confirmTimeoutMs) break
          if (alarm !== undefined && publication.blocked !== undefined) continue
          const detail = alarm === undefined ? '' : `: ${alarmText()}`
          channel.forget(publication)
          publication.reject(
            new OutcomeUnknownError(
              `RabbitMQ confirmed nothing for ${confirmTimeoutMs} ms${detail}`,
            ),
          )
        }
      }
      if (pending().length > 0) watchTimeouts()
    }
    timers.schedule(confirmTimeoutMs / 4, check, { background: true })
  }

  function getChannel(exchange: string): Promise<ConfirmChannel> {
    const cached = channels.get(exchange)
    if (cached !== undefined) return cached
    const retired = (): void => {
      if (channels.get(exchange) === opening) channels.delete(exchange)
    }
    const opening = connection.get().then(async (current) => {
      const channel: ConfirmChannel = trackConfirms(await openConfirmChannel(current, timers), {
        retired,
        closed(failure, unconfirmed) {
          open.delete(channel)
          settleUnconfirmed(failure, unconfirmed, channel.hasConfirmed())
        },
      })
      open.add(channel)
      return channel
    })
    opening.catch(retired) // its callers get the error
    channels.set(exchange, opening)
    return opening
  }

  /** RabbitMQ may have stored what came before the message that it refused, and has ignored what came after. */
  function settleUnconfirmed(
    failure: unknown,
    unconfirmed: readonly Publication[],
    hasConfirmed: boolean,
  ): void {
    const text = failure === undefined ? '' : errorMessage(failure)
    const bytesMax = Number(/larger than (?:configured )?max size (\d+)/.exec(text)?.[1])
    if (bytesMax > 0) size = { bytesMax, untilMs: clock.monotonicMs() + sizeLimitTtlMs }
    const isExchangeError = isMissing(failure) || (isForbidden(failure) && !text.includes('topic '))
    const isCause = ({ target, message }: Publication, index: number): boolean => {
      // A channel that has worked can have lost its permission or its exchange at any of them.
      if (isExchangeError) return !hasConfirmed || index === unconfirmed.length - 1
      if (isForbidden(failure)) return text.includes(`topic '${target.routingKey}' in exchange`)
      return message.content.length > bytesMax
    }
    const first = unconfirmed.findIndex(isCause)
    for (const [index, publication] of unconfirmed.entries()) {
      if (first < 0 || index < first) {
        const message = `RabbitMQ did not confirm a message: ${text || 'the connection was lost'}`
        publication.reject(new OutcomeUnknownError(message, { cause: failure }))
      } else if (isMissing(failure)) publication.resolve('missing')
      else if (isForbidden(failure) && isCause(publication, index))
        publication.reject(amqpError(failure))
      else
        send(publication.target, publication.message, publication).then(
          publication.resolve,
          publication.reject,
        )
    }
  }

  function requireAccepted({ content }: EncodedMessage): void {
    if (alarm !== undefined) throw new UnavailableError(alarmText())
    if (content.length <= size.bytesMax || clock.monotonicMs() > size.untilMs) return
    throw new InvalidArgumentError(
      `the message has ${content.length} bytes; expected at most ${size.bytesMax}, the max_message_size of RabbitMQ`,
      { details: { bytes: content.length, bytesMax: size.bytesMax } },
    )
  }

  async function send(
    target: Target,
    message: EncodedMessage,
    options?: SendOptions,
  ): Promise<SendResult> {
    if (alarm !== undefined && options?.blocked === undefined) await waitOutAlarm()
    requireAccepted(message)
    const channel = await getChannel(target.exchange).catch((error: unknown) => {
      requireAccepted(message) // an alarm also holds up the opening of a channel
      throw error
    })
    requireAccepted(message)
    watchTimeouts()
    return new Promise((resolve, reject) => {
      const { expiresInMs, blocked } = options ?? {}
      const sentMs = clock.monotonicMs()
      const fitted = fitToFrame(message, frameBytes)
      channel.publish({ target, message: fitted, expiresInMs, blocked, sentMs, resolve, reject })
    })
  }

  return {
    send,
    sendNow: (target, message) =>
      new Promise((resolve, reject) => {
        const blocked = (): void => reject(new OutcomeUnknownError(alarmText()))
        send(target, message, { blocked }).then(resolve, reject)
      }),
    isBlocked: () => alarm !== undefined,
    connection,
  }
}
