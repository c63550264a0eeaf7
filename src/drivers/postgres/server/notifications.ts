/**
 * LISTEN over a pool of pg: one connection for all channels. pg does not reconnect, so this does, each second.
 */
import type { Timer, Timers } from '../../../runtime/clock.ts'
import { openOnce } from '../../../runtime/lifecycle/open-once.ts'
import type { Outage } from '../../../runtime/lifecycle/outage.ts'
import { answerWithin } from '../../shared/answer-within.ts'
import { checkLiveness } from '../../shared/connection/liveness.ts'
import { processHold, unref } from '../../shared/connection/process-hold.ts'
import type { PgPool, PgPoolClient, PostgresListener } from './client-types.ts'
import { postgresError } from './errors.ts'

export interface PgNotifications {
  listen(channel: string, listener: PostgresListener): Promise<() => void>
  end(): void
}

interface Listening {
  run(text: string): Promise<unknown>
  close(): void
}

const retryMs = 1_000
const answerWithinMs = 5_000

export function pgNotifications(pool: PgPool, timers: Timers, outage: Outage): PgNotifications {
  const listeners = new Map<string, Set<PostgresListener>>()
  const hold = processHold(timers)
  let retry: Timer | undefined
  let isEnded = false
  let hasGap = false

  const connected = openOnce(async () => {
    const listening = await connect().catch((error: unknown) => {
      failed(error)
      throw error
    })
    outage.recovered()
    if (hasGap) for (const all of listeners.values()) for (const one of all) one.missed?.()
    hasGap = false
    return listening
  })

  function failed(error: unknown): void {
    if (isEnded) return
    hasGap = true
    outage.failed(error)
    retry?.cancel()
    const reconnect = (): void => void connected().catch(() => {}) // `connected` reports it
    retry = timers.schedule(retryMs, reconnect, { background: true })
  }

  async function connect(): Promise<Listening> {
    const connecting = pool.connect()
    const late = (): void => void connecting.then((one) => one.release(true)).catch(() => {}) // the timeout is reported
    const client = await answerWithin(timers, answerWithinMs, connecting, late)
    let isReady = false
    let early: unknown
    const listening = listeningOn(client, timers, (error) => {
      early = error
      if (!isReady) return
      connected.forget()
      failed(error)
    })
    client.on('notification', (event) => {
      const { channel, payload = '' } = event as { channel: string; payload?: string }
      for (const listener of listeners.get(channel) ?? []) listener.message(payload)
    })
    try {
      for (const channel of listeners.keys()) await listening.run(`listen "${channel}"`)
    } catch (error) {
      listening.close()
      throw error
    }
    if (early !== undefined) throw early // it came with the answer to the last statement
    isReady = true
    return listening
  }

  return {
    async listen(channel, listener) {
      const known = listeners.get(channel)
      const all = known ?? new Set()
      listeners.set(channel, all.add(listener))
      const remove = (): boolean => {
        all.delete(listener)
        return all.size === 0 && listeners.get(channel) === all && listeners.delete(channel)
      }
      hold.begin()
      try {
        const wasConnected = connected.attempt !== undefined
        const listening = await connected()
        if (wasConnected && !known) await listening.run(`listen "${channel}"`)
      } catch (error) {
        remove()
        throw postgresError(error)
      } finally {
        hold.end()
      }
      return () => {
        // If it fails, the channel is gone with its connection.
        if (remove()) connected.current?.run(`unlisten "${channel}"`).catch(() => {})
      }
    },
    end() {
      isEnded = true
      retry?.cancel()
      void connected.settled().then((listening) => listening?.close())
    },
  }
}

/** The connection does not keep the process alive, and never goes back into its pool. */
function listeningOn(
  client: PgPoolClient,
  timers: Timers,
  lost: (error: unknown) => void,
): Listening {
  let isClosed = false
  const close = (): void => {
    if (isClosed) return
    isClosed = true
    endCheck()
    client.release(true)
  }
  const lose = (error: unknown): void => {
    if (isClosed) return
    close()
    lost(error ?? new Error('the server closed the connection'))
  }
  // One at a time: pg has deprecated its own queue.
  let last: Promise<unknown> = Promise.resolve()
  const run = (text: string): Promise<unknown> => {
    const answer = last.then(() => client.query({ text }))
    last = answer.catch(() => {}) // its caller gets it
    return answer
  }
  const endCheck = checkLiveness(timers, () => run('select 1'), lose)
  client.on('error', lose)
  client.on('end', lose)
  unref(client)
  return { run, close }
}
