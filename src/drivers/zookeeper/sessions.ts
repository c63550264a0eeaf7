/**
 * The ZooKeeper sessions of a process: one for each lease TTL, and a main session for everything else. Each opens on first use
 * and reopens after it is lost.
 */

import { ClosedError } from '../../core/errors/errors.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import type { Credentials } from '../shared/credentials.ts'
import { sessionClient, type ZookeeperClient } from './client.ts'
import { numberBase } from './names.ts'
import { requireEnsemble } from './protocol/addresses.ts'
import { safeSessionFraction } from './protocol/session.ts'

export interface ZookeeperSessions {
  /** Opens a session that is safe for `ttlMs` after each heartbeat. */
  open(ttlMs: number): ZookeeperClient
  /** The session for reads and persistent znodes. */
  main(): ZookeeperClient
  /** Takes a reference to the shared session for this TTL. It closes some time after its last user leaves. */
  enter(ttlMs: number): SharedSession
  /**
   * The offset of tokens, versions and incarnations.
   * @param client The session for the first read.
   */
  base(client?: ZookeeperClient): Promise<bigint>
  readonly outages: Outages
  readonly clock: Runtime['clock']
  /** Aborts at `close`. */
  readonly closed: AbortSignal
  close(): Promise<void>
}

export interface SharedSession {
  readonly client: ZookeeperClient
  leave(): void
}

/** The longest session that servers allow by default. */
const mainSessionMs = 40_000

export interface SessionsOptions {
  readonly runtime: Runtime
  readonly namespace: string
  readonly servers: readonly string[]
  readonly credentials: Credentials
  readonly outages?: Outages
}

export function zookeeperSessions(options: SessionsOptions): ZookeeperSessions {
  const { runtime, namespace, servers, credentials, outages = unreported } = options
  const shared = new Map<number, SharedSession & { enter(): void }>()
  let main: ZookeeperClient | undefined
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
  const open = (ttlMs: number): ZookeeperClient =>
    openClient(Math.ceil(ttlMs / safeSessionFraction), false)

  function openShared(ttlMs: number): SharedSession & { enter(): void } {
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
    clock: runtime.clock,
    closed: closed.signal,
    main() {
      if (main === undefined || main.lost.aborted) main = openClient(mainSessionMs, true)
      return main
    },
    enter(ttlMs) {
      let session = shared.get(ttlMs)
      if (session === undefined || session.client.lost.aborted) {
        session = openShared(ttlMs)
        shared.set(ttlMs, session)
      }
      session.enter()
      return session
    },
    base(client) {
      base ??= numberBase(client ?? sessions.main(), namespace, runtime.clock).catch(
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
      if (main) all.push(main)
      shared.clear()
      await Promise.all(all.map((client) => client.close()))
    },
  }
  return sessions
}
