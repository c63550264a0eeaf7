/**
 * Sends commands over one link, and replaces the link when it fails, stops responding, or its server is demoted to a replica.
 * A managed failover moves the address, but leaves open connections on the old primary.
 *
 * New commands use `current`. A link that is replaced because of a failover stays in `links` until its commands have
 * their replies, and is then ended. A link that is silent is ended at once, which fails its commands with an unknown
 * outcome. Only a command that a replica has refused is ever sent again.
 */

import { ClosedError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { processHold } from '../../../core/runtime/lifecycle/process-hold.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { RedisConnectionOptions } from './client-types.ts'
import { isDemoted, toRedisError, valueTooLongError } from './errors.ts'
import { type Link, type LinkTarget, openLink } from './link.ts'
import { createSizeProbe } from './size-probe.ts'

type Recover = (error: unknown) => Promise<unknown>

export interface CommandSender {
  /** Makes sure that there is a link. @throws {ClosedError} */
  open(): void
  /** @param recover is called if the server refuses the command or the link is lost, and supplies the result instead. */
  send(args: readonly string[], recover?: Recover): Promise<unknown>
  /** Makes the next command open a new link. Commands in flight still get their replies. */
  reconnect(): void
  /** Refuses new commands, and ends each link when its commands have their replies. */
  drain(): void
  close(): void
}

export interface CommandSenderListener {
  readonly outage: Outage
  onOpen(): void
  /** The listener must call `reconnect`. */
  onDemoted(): void
}

interface LinkState {
  readonly link: Link
  inFlight: number
  /** Counts the commands that have settled. `watchSilence` looks for a change. */
  replies: number
  silenceTimer: Timer | undefined
}

/** The minimum time between new links while the address still points to the replica. */
const reconnectEveryMs = 250
const retriesMax = 2
/** A short extra wait, because after a blocked event loop timers fire before pending replies are read. */
const graceMs = 20
/** The timeout doubles after each stalled handshake, up to 8 times this value, because trying several dead Sentinels is slow. */
const handshakeMsMax = 10_000

export function createCommandSender(
  client: LinkTarget,
  options: RedisConnectionOptions,
  listener: CommandSenderListener,
): CommandSender {
  const { timers, blocksMsMax = 0 } = options
  const silentMsMax = (options.silentMsMax ?? 5_000) + blocksMsMax
  const { outage } = listener
  const hold = processHold(timers)
  const sizeProbe = createSizeProbe(client, options)
  const links = new Set<LinkState>()
  let current: LinkState | undefined
  let reconnectPause: Promise<void> | undefined
  /** The handshakes that have stalled in a row. */
  let stalls = 0
  let isClosed = false

  function end(state: LinkState): void {
    if (current === state) current = undefined
    state.silenceTimer?.cancel()
    if (links.delete(state)) state.link.end()
  }

  function abandon(state: LinkState, reason: string): void {
    outage.failed(new UnavailableError(`${reason}; the connection is replaced`))
    end(state)
  }

  /** A stopped server and a half-open connection close nothing, so silence is the only sign. */
  function watchSilence(state: LinkState, afterMs = silentMsMax): void {
    if (state.silenceTimer || state.inFlight === 0) return
    const repliesBefore = state.replies
    const check = () => {
      state.silenceTimer = undefined
      if (state.replies !== repliesBefore) watchSilence(state)
      else if (afterMs !== graceMs) watchSilence(state, graceMs)
      else abandon(state, `Redis has not answered for ${silentMsMax} ms`)
    }
    state.silenceTimer = timers.schedule(afterMs, check, { background: true })
  }

  function open(): LinkState {
    if (isClosed) throw new ClosedError('the connection to Redis was closed')
    if (current !== undefined && !current.link.isClosed()) return current
    if (current !== undefined) end(current)
    const withinMs = handshakeMsMax * 2 ** Math.min(stalls, 3)
    const onStall = (): void => {
      stalls += 1
      abandon(state, `Redis has not accepted the connection within ${withinMs} ms`)
    }
    const link = openLink(client, { ...options, stall: { withinMs, onStall } })
    const state: LinkState = { link, inFlight: 0, replies: 0, silenceTimer: undefined }
    links.add(state)
    current = state
    listener.onOpen()
    return state
  }

  function reconnect(): void {
    const state = current
    // A link that is still connecting has only just resolved the address.
    if (state === undefined || !state.link.isReady()) return
    current = undefined
    if (state.inFlight === 0) end(state)
  }

  /** Resolves when the next command gets another link. */
  async function leaveReplica(state: LinkState, error: unknown): Promise<void> {
    if (state === current) outage.failed(error)
    if (state === current && reconnectPause !== undefined) await hold.during(reconnectPause)
    if (state !== current) return
    reconnectPause = sleep(timers, reconnectEveryMs, { background: true })
    listener.onDemoted()
  }

  async function send(args: readonly string[], recover?: Recover, retries = 0): Promise<unknown> {
    const state = open()
    if (!state.link.isReady()) {
      await state.link.ready()
      stalls = 0
    }
    state.inFlight += 1
    hold.begin()
    watchSilence(state)
    try {
      const reply = await state.link.send(args)
      outage.recovered()
      return reply
    } catch (cause) {
      const error = toRedisError(cause)
      // The replica refused the command before any write, so it is safe to resend.
      if (isDemoted(error) && retries < retriesMax) {
        return leaveReplica(state, error).then(() => send(args, recover, retries + 1))
      }
      // Redis closes the connection after a value that is too long, which looks like a lost reply. The probe tells them
      // apart.
      const probing = error.outcome === 'unknown' && !isClosed && sizeProbe.isTooLong(args)
      if (probing) {
        return probing
          .then((isTooLong) => Promise.reject(isTooLong ? valueTooLongError(error) : error))
          .catch(recover)
      }
      if (recover === undefined) throw error
      return recover(error)
    } finally {
      state.inFlight -= 1
      state.replies += 1
      hold.end()
      if (state !== current && state.inFlight === 0) end(state)
    }
  }

  return {
    open,
    send,
    reconnect,
    drain() {
      isClosed = true
      current = undefined
      for (const state of links) if (state.inFlight === 0) end(state)
    },
    close() {
      isClosed = true
      for (const state of links) end(state)
    },
  }
}
