/**
 * Sessions of a process in ZooKeeper: one for each time to live of its leases, and one for everything that lasts. They are
 * opened when needed, and again after they were lost.
 */

import { ClosedError } from '../../errors.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import type { Credentials } from '../shared/credentials.ts'
import { sessionClient, type ZookeeperClient } from './client.ts'
import { numberBase } from './names.ts'
import { requireEnsemble } from './protocol/addresses.ts'
import { sureShare } from './protocol/session.ts'

export interface ZookeeperSessions {
  /** Lives for this long without a sign of life, by everybody's clock. */
  open(ttlMs: number): ZookeeperClient
  /** For reading, and for nodes that last. */
  lasting(): ZookeeperClient
  /** The same for all who ask for this time to live. It ends some time after the last of them has left. */
  enter(ttlMs: number): SharedSession
  /** On which tokens, versions and incarnations stand. @param through asks this one, the first time. */
  base(through?: ZookeeperClient): Promise<bigint>
  readonly outages: Outages
  /** Aborts at `close`. */
  readonly closed: AbortSignal
  close(): Promise<void>
}

export interface SharedSession {
  readonly client: ZookeeperClient
  leave(): void
}

/** Servers keep no longer ones with their own settings. */
const lastingSessionMs = 40_000

export interface ZookeeperPlace {
  readonly runtime: Runtime
  readonly namespace: string
  readonly servers: readonly string[]
  readonly credentials: Credentials
  readonly outages?: Outages
}

export function zookeeperSessions(place: ZookeeperPlace): ZookeeperSessions {
  const { runtime, namespace, servers, credentials, outages = unreported } = place
  const shared = new Map<number, SharedSession & { enter(): void }>()
  let lasting: ZookeeperClient | undefined
  let base: Promise<bigint> | undefined
  const closed = new AbortController()

  function openClient(sessionMs: number, orLess: boolean): ZookeeperClient {
    if (closed.signal.aborted) throw new ClosedError('the driver of ZooKeeper was closed')
    return sessionClient(runtime, {
      ...requireEnsemble(servers),
      credentials,
      sessionMs,
      orLess,
      outage: outages('the connection to ZooKeeper'),
      isBackground: true,
    })
  }
  const open = (ttlMs: number): ZookeeperClient => openClient(Math.ceil(ttlMs / sureShare), false)

  function shareable(ttlMs: number): SharedSession & { enter(): void } {
    const client = open(ttlMs)
    let users = 0
    let isClosing = false
    function closeIfIdle(): void {
      isClosing = false
      if (users > 0) return
      if (shared.get(ttlMs)?.client === client) shared.delete(ttlMs)
      runtime.tasks.spawn('zookeeper-close', client.close)
    }
    return {
      client,
      enter() {
        users += 1
      },
      leave() {
        users -= 1
        if (users > 0 || isClosing) return
        isClosing = true
        runtime.timers.schedule(ttlMs, closeIfIdle, { background: true })
      },
    }
  }

  const sessions: ZookeeperSessions = {
    open,
    outages,
    closed: closed.signal,
    lasting() {
      if (lasting === undefined || lasting.lost.aborted)
        lasting = openClient(lastingSessionMs, true)
      return lasting
    },
    enter(ttlMs) {
      let session = shared.get(ttlMs)
      if (session === undefined || session.client.lost.aborted) {
        session = shareable(ttlMs)
        shared.set(ttlMs, session)
      }
      session.enter()
      return session
    },
    base(through) {
      base ??= numberBase(through ?? sessions.lasting(), namespace, runtime.clock).catch(
        (error: unknown) => {
          base = undefined
          throw error
        },
      )
      return base
    },
    async close() {
      closed.abort()
      const all = [...shared.values()].map(({ client }) => client)
      if (lasting) all.push(lasting)
      shared.clear()
      await Promise.all(all.map((client) => client.close()))
    },
  }
  return sessions
}
