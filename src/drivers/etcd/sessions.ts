/**
 * The sessions of a process: one etcd lease for each TTL, renewed while it is in use. All keys of a session expire together.
 */

import { leaseDriftMargin } from '../../core/ports/lease-store.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { keepSessionAlive } from '../shared/session-keep-alive.ts'
import type { EtcdClient } from './client.ts'

export interface EtcdSession {
  readonly lease: bigint
  /** Aborts when the session is over, or its local deadline has passed. */
  readonly lost: AbortSignal
  /** A local monotonic time, counted from before the last keep-alive was sent. */
  validUntilMs(): number
  /** Sends a keep-alive, unless the last one is recent. */
  renew(): Promise<void>
  /** Ends the session locally, after etcd has reported its lease as expired. */
  abandon(reason: Error): void
  /** Releases one reference. */
  leave(): void
}

export interface EtcdSessions {
  /** Takes a reference to the shared session. The caller must call `leave`. */
  enter(ttlMs: number): Promise<EtcdSession>
  /** Ends all sessions, and deletes their keys. */
  close(): Promise<void>
}

interface OpenedSession extends EtcdSession {
  enter(): void
  close(): Promise<void>
}

export function etcdSessions(runtime: Runtime, client: EtcdClient): EtcdSessions {
  const sessions = new Map<number, Promise<OpenedSession>>()

  function getSession(ttlMs: number): Promise<OpenedSession> {
    const existing = sessions.get(ttlMs)
    if (existing !== undefined) return existing
    const forget = (): void => {
      if (sessions.get(ttlMs) === opening) sessions.delete(ttlMs)
    }
    const opening = open(runtime, client, ttlMs, forget)
    sessions.set(ttlMs, opening)
    opening.catch(forget)
    return opening
  }

  return {
    async enter(ttlMs) {
      const roundedMs = Math.ceil(ttlMs / 1_000) * 1_000
      for (;;) {
        const session = await getSession(roundedMs)
        if (session.lost.aborted) continue // forgotten by now
        session.enter()
        return session
      }
    },
    async close() {
      const all = await Promise.allSettled(sessions.values())
      const living = all.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []))
      await Promise.allSettled(living.map((session) => session.close()))
    },
  }
}

async function open(
  runtime: Runtime,
  client: EtcdClient,
  requestedTtlMs: number,
  forget: () => void,
): Promise<OpenedSession> {
  const { clock } = runtime
  const requestedAtMs = clock.monotonicMs()
  const { lease, ttlMs } = await client.grant(requestedTtlMs)
  const validFrom = (sentMs: number): number => sentMs + ttlMs * (1 - leaseDriftMargin)
  let sentMs = requestedAtMs
  let users = 0
  let usedMs = requestedAtMs
  let renewal: Promise<void> | undefined

  async function keepAlive(): Promise<boolean> {
    const nowMs = clock.monotonicMs()
    if (users === 0 && nowMs - usedMs > ttlMs) {
      await renewer.close()
      return true
    }
    const isAlive = await client.keepAlive(lease, ttlMs / 4)
    if (isAlive) sentMs = Math.max(sentMs, nowMs)
    return isAlive
  }
  const renewer = keepSessionAlive(runtime, {
    id: String(lease),
    incarnation: lease,
    ttlMs,
    sentMs: requestedAtMs,
    task: 'etcd-keep-alive',
    spread: () => 0.9 + 0.1 * runtime.random.fraction('etcd-keep-alive'),
    keepAlive,
    close: () => client.revoke(lease),
    // etcd may keep the keys past the local deadline, such as after a change of leader. If revoking fails, the lease still
    // expires.
    lost: () => runtime.tasks.spawn('etcd-revoke', () => client.revoke(lease).catch(() => {})),
    onEnd: forget,
  })

  return {
    lease,
    get lost() {
      return renewer.lost
    },
    validUntilMs: () => validFrom(sentMs),
    async renew() {
      if (clock.monotonicMs() - sentMs < ttlMs / 10) return
      renewal ??= keepAlive()
        .then((isAlive) => {
          if (!isAlive) renewer.abandon(new Error(`etcd ended the lease ${lease}`))
        })
        .finally(() => {
          renewal = undefined
        })
      await renewal
    },
    abandon: renewer.abandon,
    enter() {
      users += 1
    },
    leave() {
      users -= 1
      usedMs = clock.monotonicMs()
    },
    close: renewer.close,
  }
}
