/**
 * Publishes with confirms: a message is stored once RabbitMQ has confirmed it. Calls are pipelined. The publisher has its own
 * connection, because a memory or disk alarm blocks it, and one channel for each exchange, because an error closes the
 * channel.
 *
 * A send stays pending on its channel until one of three things happens: RabbitMQ confirms it (`confirm-channel.ts`),
 * the channel closes (`#settleUnconfirmed`), or it times out (`#rejectOverdue`). During an alarm nothing new is sent,
 * so a send that fails then is known not to be stored.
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

export const commandHeartbeat = 5
/** RabbitMQ confirms nothing while a queue has no majority, or during an alarm. */
const confirmTimeoutMs = 30_000
/** Memory alarms often pass within seconds, so a new message waits this long, unsent. */
const alarmWaitMs = 10_000
/** The operator may raise `max_message_size`. */
const sizeLimitTtlMs = 60_000

export class Publisher {
  readonly connection: Reconnecting<AmqpConnection>
  readonly #runtime: Runtime
  readonly #outages: Outages
  /** The channel for new messages to each exchange. A channel that is retired or closed is removed. */
  readonly #channels = new Map<string, Promise<ConfirmChannel>>()
  /** Includes retired channels that still wait for confirms. */
  readonly #open = new Set<ConfirmChannel>()
  /** Sends that wait for the end of the alarm. */
  readonly #waiting = new Set<() => void>()
  /** The reason of the resource alarm that blocks the connection. */
  #alarm: string | undefined
  /** The server's `max_message_size`, learned from a refusal. */
  #sizeLimit = { bytesMax: Number.POSITIVE_INFINITY, untilMs: 0 }
  #frameBytes = Number.POSITIVE_INFINITY
  #isWatching = false

  constructor(connect: ConnectAmqp, runtime: Runtime, outages: Outages) {
    this.#runtime = runtime
    this.#outages = outages
    const { timers } = runtime
    this.connection = reconnectingConnection(connect, commandHeartbeat, timers, (opened) =>
      this.#onConnected(opened),
    )
  }

  /**
   * @throws {UnavailableError} nothing was sent. @throws {OutcomeUnknownError} no confirm came.
   * @throws {ConfigurationError | InvalidArgumentError} RabbitMQ refused it.
   */
  async send(target: Target, message: EncodedMessage, options?: SendOptions): Promise<SendResult> {
    if (this.#alarm !== undefined && options?.blocked === undefined) await this.#waitOutAlarm()
    this.#requireAccepted(message)
    const channel = await this.#getChannel(target.exchange).catch((error: unknown) => {
      this.#requireAccepted(message) // an alarm also holds up the opening of a channel
      throw error
    })
    this.#requireAccepted(message)
    this.#watchTimeouts()
    return new Promise((resolve, reject) => {
      const { expiresInMs, blocked } = options ?? {}
      const sentMs = this.#runtime.clock.monotonicMs()
      const fitted = fitToFrame(message, this.#frameBytes)
      channel.publish({ target, message: fitted, expiresInMs, blocked, sentMs, resolve, reject })
    })
  }

  /** As `send`, but rejects as soon as an alarm holds the message up. */
  sendNow(target: Target, message: EncodedMessage): Promise<SendResult> {
    return new Promise((resolve, reject) => {
      const blocked = (): void => reject(new OutcomeUnknownError(this.#alarmText()))
      this.send(target, message, { blocked }).then(resolve, reject)
    })
  }

  isBlocked(): boolean {
    return this.#alarm !== undefined
  }

  #alarmText(): string {
    return `RabbitMQ blocks publishers during a resource alarm (${this.#alarm})`
  }

  #pending(): Publication[] {
    return [...this.#open].flatMap((channel) => [...channel.pending])
  }

  #onConnected(opened: AmqpConnection): void {
    this.#frameBytes = frameBytesOf(opened)
    const publishing = this.#outages('publishing to RabbitMQ')
    opened.on('blocked', (reason) => {
      this.#alarm = typeof reason === 'string' ? reason : 'no reason given'
      publishing.failed(new UnavailableError(this.#alarmText()))
      for (const { blocked } of this.#pending()) blocked?.()
    })
    opened.on('unblocked', () => {
      this.#endAlarm()
      // RabbitMQ reads nothing during an alarm, so the time for a confirm starts again.
      for (const publication of this.#pending())
        publication.sentMs = this.#runtime.clock.monotonicMs()
      publishing.recovered()
    })
    opened.on('close', () => this.#endAlarm())
  }

  #endAlarm(): void {
    this.#alarm = undefined
    for (const wake of this.#waiting) wake()
  }

  async #waitOutAlarm(): Promise<void> {
    const { promise: ended, resolve: wake } = Promise.withResolvers<void>()
    this.#waiting.add(wake)
    await settledWithin(this.#runtime.timers, alarmWaitMs, ended)
    this.#waiting.delete(wake)
  }

  /** One timer serves all publications, and runs only while some are pending. */
  #watchTimeouts(): void {
    if (this.#isWatching) return
    this.#isWatching = true
    this.#runtime.timers.schedule(confirmTimeoutMs / 4, () => this.#rejectOverdue(), {
      background: true,
    })
  }

  #rejectOverdue(): void {
    this.#isWatching = false
    for (const channel of this.#open) {
      for (const publication of channel.pending) {
        if (this.#runtime.clock.monotonicMs() - publication.sentMs < confirmTimeoutMs) break
        const waitsOutAlarm = this.#alarm !== undefined && publication.blocked !== undefined
        if (waitsOutAlarm) continue
        const detail = this.#alarm === undefined ? '' : `: ${this.#alarmText()}`
        channel.forget(publication)
        publication.reject(
          new OutcomeUnknownError(`RabbitMQ confirmed nothing for ${confirmTimeoutMs} ms${detail}`),
        )
      }
    }
    if (this.#pending().length > 0) this.#watchTimeouts()
  }

  #getChannel(exchange: string): Promise<ConfirmChannel> {
    const cached = this.#channels.get(exchange)
    if (cached !== undefined) return cached
    const retired = (): void => {
      if (this.#channels.get(exchange) === opening) this.#channels.delete(exchange)
    }
    const opening = this.connection.get().then(async (current) => {
      const channel: ConfirmChannel = trackConfirms(
        await openConfirmChannel(current, this.#runtime.timers),
        {
          retired,
          closed: (failure, unconfirmed) => {
            this.#open.delete(channel)
            this.#settleUnconfirmed(failure, unconfirmed, channel.hasConfirmed())
          },
        },
      )
      this.#open.add(channel)
      return channel
    })
    opening.catch(retired) // its callers get the error
    this.#channels.set(exchange, opening)
    return opening
  }

  /**
   * Settles the publications of a channel that has closed. If RabbitMQ closed it because of one message, it may have
   * stored those before that message, so their outcome is unknown. It has ignored those after it, so they are sent
   * again or share its refusal. If no message can be blamed, every outcome is unknown.
   */
  #settleUnconfirmed(
    failure: unknown,
    unconfirmed: readonly Publication[],
    hasConfirmed: boolean,
  ): void {
    const text = failure === undefined ? '' : errorMessage(failure)
    const bytesMax = Number(/larger than (?:configured )?max size (\d+)/.exec(text)?.[1])
    if (bytesMax > 0)
      this.#sizeLimit = { bytesMax, untilMs: this.#runtime.clock.monotonicMs() + sizeLimitTtlMs }
    const isExchangeError = isMissing(failure) || (isForbidden(failure) && !text.includes('topic '))
    const isCause = ({ target, message }: Publication, index: number): boolean => {
      // A channel that has worked may have lost its exchange or its permission at any message, so only the last one is
      // known to be refused.
      if (isExchangeError) return !hasConfirmed || index === unconfirmed.length - 1
      if (isForbidden(failure)) return text.includes(`topic '${target.routingKey}' in exchange`)
      return message.content.length > bytesMax
    }
    const firstRefused = unconfirmed.findIndex(isCause)
    for (const [index, publication] of unconfirmed.entries()) {
      const { target, message, resolve, reject } = publication
      const mayBeStored = firstRefused < 0 || index < firstRefused
      if (mayBeStored) {
        const summary = `RabbitMQ did not confirm a message: ${text || 'the connection was lost'}`
        reject(new OutcomeUnknownError(summary, { cause: failure }))
      } else if (isMissing(failure)) {
        resolve('missing')
      } else if (isForbidden(failure) && isCause(publication, index)) {
        reject(amqpError(failure))
      } else {
        // For a message that is too large, this fails at once with the limit that was just learned.
        this.send(target, message, publication).then(resolve, reject)
      }
    }
  }

  #requireAccepted({ content }: EncodedMessage): void {
    if (this.#alarm !== undefined) throw new UnavailableError(this.#alarmText())
    if (content.length <= this.#sizeLimit.bytesMax) return
    const isLimitOutdated = this.#runtime.clock.monotonicMs() > this.#sizeLimit.untilMs
    if (isLimitOutdated) return
    throw new InvalidArgumentError(
      `the message has ${content.length} bytes; expected at most ${this.#sizeLimit.bytesMax}, the max_message_size of RabbitMQ`,
      { details: { bytes: content.length, bytesMax: this.#sizeLimit.bytesMax } },
    )
  }
}
