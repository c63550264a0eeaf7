/**
 * Sends commands over one link, and replaces the link when it fails, stops responding, or its server is demoted to a replica.
 * A managed failover moves the address, but leaves open connections on the old primary.
 */

import { ClosedError, UnavailableError } from '../../../errors.ts'
import type { Timer } from '../../../runtime/clock.ts'
import type { Outage } from '../../../runtime/lifecycle/outage.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { processHold } from '../../shared/connection/process-hold.ts'
import type { RedisClient, RedisConnectionOptions } from './client-types.ts'
import { isDemoted, redisError } from './errors.ts'
import { type Link, openLink } from './link.ts'

type Recover = (error: unknown) => Promise<unknown>

export interface Commands {
  /** Makes sure that there is a link. @throws {ClosedError} */
  open(): void
  /** @param recover is called if the server refuses the command or the link is lost, and supplies the result instead. */
  send(words: readonly string[], recover?: Recover): Promise<unknown>
  /** Makes the next command open a new link. Commands in flight still get their replies. */
  reconnect(): void
  drain(): void
  close(): void
}

export interface CommandsListener {
  readonly outage: Outage
  opened(): void
  /** The listener must call `reconnect`. */
  demoted(): void
}

interface Line {
  readonly link: Link
  inFlight: number
  answers: number
  watch: Timer | undefined
}

/** The minimum time between new links while the address still points to the replica. */
const reconnectEveryMs = 250
const repeatsMax = 2
/** A short extra wait, because after a blocked event loop timers fire before pending replies are read. */
const lastLookMs = 20
/** The timeout doubles after each stalled handshake, up to 8 times this value, because trying several dead Sentinels is slow. */
const handshakeMsMax = 10_000

export function openCommands(
  client: RedisClient,
  options: RedisConnectionOptions,
  listener: CommandsListener,
): Commands {
  const { timers, blocksMsMax = 0 } = options
  const silentMsMax = (options.silentMsMax ?? 5_000) + blocksMsMax
  const { outage } = listener
  const hold = processHold(timers)
  const lines = new Set<Line>()
  let current: Line | undefined
  let pause: Promise<void> | undefined
  let stalls = 0
  let isClosed = false

  function end(line: Line): void {
    if (current === line) current = undefined
    line.watch?.cancel()
    if (lines.delete(line)) line.link.end()
  }

  function giveUp(line: Line, why: string): void {
    outage.failed(new UnavailableError(`${why}; the connection is replaced`))
    end(line)
  }

  /** A stopped server and a half-open connection close nothing, so silence is the only sign. */
  function watchSilence(line: Line, afterMs = silentMsMax): void {
    if (line.watch || line.inFlight === 0) return
    const before = line.answers
    const look = () => {
      line.watch = undefined
      if (line.answers !== before) watchSilence(line)
      else if (afterMs !== lastLookMs) watchSilence(line, lastLookMs)
      else giveUp(line, `Redis has not answered for ${silentMsMax} ms`)
    }
    line.watch = timers.schedule(afterMs, look, { background: true })
  }

  function open(): Line {
    if (isClosed) throw new ClosedError('the connection to Redis was closed')
    if (current !== undefined && !current.link.isOver()) return current
    if (current !== undefined) end(current)
    const withinMs = handshakeMsMax * 2 ** Math.min(stalls, 3)
    const stalled = (): void => {
      stalls += 1
      giveUp(line, `Redis has not accepted the connection within ${withinMs} ms`)
    }
    const link = openLink(client, { ...options, stall: { withinMs, stalled } })
    const line: Line = { link, inFlight: 0, answers: 0, watch: undefined }
    lines.add(line)
    current = line
    listener.opened()
    return line
  }

  function reconnect(): void {
    const line = current
    // A link that is still connecting has only just resolved the address.
    if (line === undefined || !line.link.isReady()) return
    current = undefined
    if (line.inFlight === 0) end(line)
  }

  /** Resolves when the next command gets another link. */
  async function leaveReplica(line: Line, error: unknown): Promise<void> {
    if (line === current) outage.failed(error)
    if (line === current && pause !== undefined) await hold.during(pause)
    if (line !== current) return
    pause = sleep(timers, reconnectEveryMs, { background: true })
    listener.demoted()
  }

  async function send(words: readonly string[], recover?: Recover, repeats = 0): Promise<unknown> {
    const line = open()
    if (!line.link.isReady()) {
      await line.link.ready()
      stalls = 0
    }
    line.inFlight += 1
    hold.begin()
    watchSilence(line)
    try {
      const answer = await line.link.send(words)
      outage.recovered()
      return answer
    } catch (cause) {
      const error = redisError(cause)
      // The replica refused the command before any write, so it is safe to resend.
      if (isDemoted(error) && repeats < repeatsMax) {
        return leaveReplica(line, error).then(() => send(words, recover, repeats + 1))
      }
      if (recover === undefined) throw error
      return recover(error)
    } finally {
      line.inFlight -= 1
      line.answers += 1
      hold.end()
      if (line !== current && line.inFlight === 0) end(line)
    }
  }

  return {
    open,
    send,
    reconnect,
    drain() {
      isClosed = true
      current = undefined
      for (const line of lines) if (line.inFlight === 0) end(line)
    },
    close() {
      isClosed = true
      for (const line of lines) end(line)
    },
  }
}
