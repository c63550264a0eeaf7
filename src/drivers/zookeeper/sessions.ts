/**
 * The ZooKeeper sessions of a process: one for each lease TTL, and a main session for everything else. Each opens on first use
 * and reopens after it is lost.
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
  /** Opens a session that is safe for `ttlMs` after each heartbeat. */
  open(ttlMs: number): ZookeeperClient
  /** The session for reads and persistent znodes. */
  lasting(): ZookeeperClient
  /** Takes a reference to the shared session for this TTL. It closes some time after its last user leaves. */
  enter(ttlMs: number): SharedSession
  /**
   * The offset of tokens, versions and incarnations.
   * @param client The session for the first read.
   */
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

/** The longest session that servers allow by default. */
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
