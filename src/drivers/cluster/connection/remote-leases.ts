/**
 * A remote `LeaseStore`. The server returns the remaining time of a lease. The client counts it from before it sent the
 * request, so that network delay never extends the lease.
 */
import type {
  Lease,
  LeaseAnswer,
  LeaseCapabilities,
  LeaseInfo,
  LeaseInspection,
  LeaseRequest,
  LeaseStore,
} from '../../../core/ports/lease-store.ts'
import { overtakingMsMax } from '../../../core/ports/lease-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import {
  requireAttempt,
  requireLeaseName,
  requireNext,
  requireRequest,
  requireTtl,
} from '../../shared/lease-arguments.ts'
import { type LeaseReply, toLeaseResult, toRenewedLease } from '../../shared/lease-replies.ts'
import { leaseWakes } from '../../shared/lease-wakes.ts'
import { subscribeToChanges } from './change-notifications.ts'
import type { Link } from './client-connection.ts'
import type { LinkService } from './server-connection.ts'

/** Replaces the request's callback with a queueing mode and a notification channel. */
export interface WireLeaseRequest extends Omit<LeaseRequest, 'line'> {
  readonly place: 'fair' | 'unfair' | 'none'
  readonly channel: string
}

export type LeaseIdentity = Omit<Lease, 'validUntilMs'>

type ListPage = Awaited<ReturnType<LeaseInspection['list']>>

/** What the server does. Errors as in `LeaseStore`. */
export interface ServedLeases {
  acquire(request: WireLeaseRequest): Promise<LeaseReply>
  /** @returns The remaining time in milliseconds, or 0 if the lease is lost. */
  renew(lease: LeaseIdentity, ttlMs: number): Promise<number>
  release(
    lease: LeaseIdentity,
    next: WireLeaseRequest | null,
  ): Promise<{ readonly held: boolean; readonly next?: LeaseReply }>
  withdraw(name: string, attemptId: string): Promise<void>
  read(name: string): Promise<readonly LeaseInfo[]>
  list(prefix: string, page: { readonly after?: string }): Promise<ListPage>
  evict(name: string): Promise<boolean>
  /**
   * Subscribes to wake-ups of the form `<attemptId> <delayMs>`.
   * @returns A function that unsubscribes.
   */
  wakes(channel: string, notify: (wake: string) => void): () => void
}

export function leaseService(leases: ServedLeases): LinkService {
  return {
    calls: {
      'leases.acquire': leases.acquire,
      'leases.renew': leases.renew,
      'leases.release': leases.release,
      'leases.withdraw': leases.withdraw,
      'leases.read': leases.read,
      'leases.list': leases.list,
      'leases.evict': leases.evict,
    },
    sources: {
      'leases.wakes': ({ news }, channel: string) => leases.wakes(channel, news),
    },
  }
}

const places = { f: 'fair', u: 'unfair', '': 'none' } as const

export function remoteLeases(
  runtime: Runtime,
  link: Link,
  capabilities: LeaseCapabilities,
): LeaseStore {
  const { clock, timers, random } = runtime
  const wakes = leaseWakes(timers, random.id('lease-wakes'), async (channel, listener) => {
    subscribeToChanges(runtime, link, 'leases.wakes', [channel], {
      message: (wake) => listener.message(String(wake)),
      missed: listener.missed,
    })
  })

  /**
   * Members of all releases must apply a command alike, so the replicated table cannot give priority to a long waiter. The
   * waiter repeats its request as a fair one instead, which keeps its position.
   * @returns how long after `sentMs` that is due, or `undefined` if the request needs no promotion.
   */
  function promotionInMs(request: LeaseRequest, sentMs: number): number | undefined {
    const { line, shared, attemptId } = request
    if (capabilities.preventsStarvation || !line || line.fair || shared !== undefined) return
    return Math.max(0, overtakingMsMax - wakes.waitedMs(attemptId, sentMs))
  }

  async function toWireRequest(request: LeaseRequest, sentMs: number): Promise<WireLeaseRequest> {
    const asked = places[await wakes.registerWaiter(request)]
    const place = promotionInMs(request, sentMs) === 0 ? 'fair' : asked
    const { line, ...rest } = request
    return { ...rest, place, channel: wakes.channel }
  }

  function handleReply(request: LeaseRequest, sentMs: number, reply: LeaseReply): LeaseAnswer {
    const isOver = reply.token !== 0n
    if (isOver) wakes.forget(request.attemptId)
    const answer = toLeaseResult(request, sentMs, reply)
    if (answer.lease) return answer
    const dueInMs = promotionInMs(request, sentMs)
    return dueInMs ? { askAgainInMs: Math.min(answer.askAgainInMs, dueInMs + 1) } : answer
  }

  const toIdentity = ({ name, attemptId, token = 0n }: Lease): LeaseIdentity => ({
    name,
    attemptId,
    token,
  })

  return {
    capabilities,
    async acquire(request) {
      requireRequest(request, capabilities)
      const sentMs = clock.monotonicMs()
      const reply = await link.call<LeaseReply>(
        'leases.acquire',
        await toWireRequest(request, sentMs),
      )
      return handleReply(request, sentMs, reply)
    },
    async renew(lease, ttlMs) {
      requireLeaseName(lease.name)
      requireTtl(ttlMs, capabilities)
      const sentMs = clock.monotonicMs()
      const ms = await link.call<number>('leases.renew', toIdentity(lease), ttlMs)
      return toRenewedLease(lease, sentMs, ms)
    },
    async release(lease, next) {
      requireLeaseName(lease.name)
      if (next) requireNext(lease, next, capabilities)
      const sentMs = clock.monotonicMs()
      const released = await link.call<Awaited<ReturnType<ServedLeases['release']>>>(
        'leases.release',
        toIdentity(lease),
        next ? await toWireRequest(next, sentMs) : null,
      )
      const { held, next: reply } = released
      return next && reply ? { held, next: handleReply(next, sentMs, reply) } : { held }
    },
    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      wakes.forget(attemptId)
      await link.call('leases.withdraw', name, attemptId)
    },
    async read(name) {
      requireLeaseName(name)
      return link.call<readonly LeaseInfo[]>('leases.read', name)
    },
    inspection: {
      list: (prefix, page = {}) => link.call<ListPage>('leases.list', prefix, page),
      async evict(name) {
        requireLeaseName(name)
        return link.call<boolean>('leases.evict', name)
      },
    },
  }
}
