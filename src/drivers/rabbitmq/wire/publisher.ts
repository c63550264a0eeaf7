/**
 * Publishes with confirms: a message is stored once RabbitMQ has confirmed it. Calls are pipelined. The publisher has its own
 * connection, because a memory or disk alarm blocks it, and one channel for each exchange, because an error closes the
 * channel.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { InvalidArgumentError, OutcomeUnknownError, UnavailableError } from '../../../errors.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { settledWithin } from '../../../runtime/sleep.ts'
import type { Outages } from '../../shared/connection/outages.ts'
import {
  type AmqpConnection,
  type ConnectAmqp,
  type Kept,
  keptConnection,
  openConfirmChannel,
} from '../client.ts'
import { amqpError, isForbidden, isMissing } from '../refusals.ts'
import {
  type ConfirmLane,
  confirmLane,
  type Publication,
  type Sent,
  type Target,
} from './confirm-lane.ts'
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
  send(target: Target, message: EncodedMessage, options?: SendOptions): Promise<Sent>
  /** As `send`, but rejects as soon as an alarm holds the message up. */
  sendNow(target: Target, message: EncodedMessage): Promise<Sent>
  isBlocked(): boolean
  readonly connection: Kept<AmqpConnection>
}

export const commandHeartbeat = 5
/** RabbitMQ confirms nothing while a queue has no majority, or during an alarm. */
const silentMsMax = 30_000
/** Memory alarms often pass within seconds, so a new message waits this long, unsent. */
const alarmWaitMs = 10_000
/** The operator may raise `max_message_size`. */
const sizeKnownMs = 60_000

export function publisher(
  connect: ConnectAmqp,
  { clock, timers }: Runtime,
  outages: Outages,
): Publisher {
  const lanes = new Map<string, Promise<ConfirmLane>>()
  /** Includes retired channels that still wait for confirms. */
  const open = new Set<ConfirmLane>()
  let alarm: string | undefined
  const waiting = new Set<() => void>()
  let size = { bytesMax: Number.POSITIVE_INFINITY, untilMs: 0 }
  let isWatching = false
  const alarmText = (): string => `RabbitMQ blocks publishers during a resource alarm (${alarm})`
  const pending = (): Publication[] => [...open].flatMap((lane) => [...lane.pending])

  const connection = keptConnection(connect, commandHeartbeat, timers, (opened) => {
    const publishing = outages('publishing to RabbitMQ')
    opened.on('blocked', (reason) => {
      alarm = typeof reason === 'string' ? reason : 'no reason given'
      publishing.failed(new UnavailableError(alarmText()))
      for (const { blocked } of pending()) blocked?.()
    })
    opened.on('unblocked', () => {
      endAlarm()
      for (const one of pending()) one.sentMs = clock.monotonicMs()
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

  function watchSilence(): void {
    if (isWatching) return
    isWatching = true
    const look = (): void => {
      isWatching = false
      for (const lane of open) {
        for (const one of lane.pending) {
          if (clock.monotonicMs() - one.sentMs < silentMsMax) break
          if (alarm !== undefined && one.blocked !== undefined) continue
          const why = alarm === undefined ? '' : `: ${alarmText()}`
          lane.forget(one)
          one.reject(
            new OutcomeUnknownError(`RabbitMQ confirmed nothing for ${silentMsMax} ms${why}`),
          )
        }
      }
      if (pending().length > 0) watchSilence()
    }
    timers.schedule(silentMsMax / 4, look, { background: true })
  }

  function laneFor(exchange: string): Promise<ConfirmLane> {
    const known = lanes.get(exchange)
    if (known !== undefined) return known
    const retired = (): void => {
      if (lanes.get(exchange) === opening) lanes.delete(exchange)
    }
    const opening = connection.get().then(async (own) => {
      const lane: ConfirmLane = confirmLane(await openConfirmChannel(own, timers), {
        retired,
        closed(failure, unconfirmed) {
          open.delete(lane)
          explain(failure, unconfirmed, lane.hasConfirmed())
        },
      })
      open.add(lane)
      return lane
    })
    opening.catch(retired) // its callers get the error
    lanes.set(exchange, opening)
    return opening
  }

  /** RabbitMQ may have stored what came before the message that it refused, and has ignored what came after. */
  function explain(failure: unknown, all: readonly Publication[], hasConfirmed: boolean): void {
    const text = failure === undefined ? '' : errorMessage(failure)
    const bytesMax = Number(/larger than (?:configured )?max size (\d+)/.exec(text)?.[1])
    if (bytesMax > 0) size = { bytesMax, untilMs: clock.monotonicMs() + sizeKnownMs }
    const isOfExchange = isMissing(failure) || (isForbidden(failure) && !text.includes('topic '))
    const isCause = ({ target, message }: Publication, index: number): boolean => {
      // A channel that has worked can have lost its permission or its exchange at any of them.
      if (isOfExchange) return !hasConfirmed || index === all.length - 1
      if (isForbidden(failure)) return text.includes(`topic '${target.routingKey}' in exchange`)
      return message.content.length > bytesMax
    }
    const first = all.findIndex(isCause)
    for (const [index, one] of all.entries()) {
      if (first < 0 || index < first) {
        const message = `RabbitMQ did not confirm a message: ${text || 'the connection was lost'}`
        one.reject(new OutcomeUnknownError(message, { cause: failure }))
      } else if (isMissing(failure)) one.resolve('missing')
      else if (isForbidden(failure) && isCause(one, index)) one.reject(amqpError(failure))
      else send(one.target, one.message, one).then(one.resolve, one.reject)
    }
  }

  function requireAccepted({ content }: EncodedMessage): void {
    if (alarm !== undefined) throw new UnavailableError(alarmText())
    if (content.length <= size.bytesMax || clock.monotonicMs() > size.untilMs) return
    throw new InvalidArgumentError(
      `the message has ${content.length} bytes; expected at most ${size.bytesMax}, the max_message_size of RabbitMQ`,
    )
  }

  async function send(
    target: Target,
    message: EncodedMessage,
    options?: SendOptions,
  ): Promise<Sent> {
    if (alarm !== undefined && options?.blocked === undefined) await waitOutAlarm()
    requireAccepted(message)
    const lane = await laneFor(target.exchange).catch((error: unknown) => {
      requireAccepted(message) // an alarm also holds up the opening of a channel
      throw error
    })
    requireAccepted(message)
    watchSilence()
    return new Promise((resolve, reject) => {
      const { expiresInMs, blocked } = options ?? {}
      const sentMs = clock.monotonicMs()
      lane.publish({ target, message, expiresInMs, blocked, sentMs, resolve, reject })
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
