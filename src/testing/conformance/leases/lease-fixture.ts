/**
 * Helpers for the lease cases: TTLs that suit the driver, requests, and a waiter that follows the contract.
 */
import type { Lease, LeaseRequest, LeaseStore } from '../../../core/ports/lease-store.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { check } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import type { NetworkContext } from '../network-fixture.ts'

export interface LeaseContext extends NetworkContext<LeaseStore> {
  /** Counts the engine requests of all clients. If absent, the cost of waiting is not tested. */
  requests?(): Promise<number>
  /** Kills the engine and starts it with the same data. Absent: not possible here. */
  restart?(): Promise<void>
}

export interface LeaseCase extends Omit<ConformanceCase<LeaseStore>, 'run'> {
  run(fixture: LeaseContext): Promise<void>
}

export const withoutWaitQueue = ({ capabilities }: LeaseStore): string | undefined =>
  capabilities.line === 'none' ? "capabilities.line is 'none'" : undefined
export const withSessions = ({ capabilities }: LeaseStore): string | undefined =>
  capabilities.ttlScope === 'session' ? "capabilities.ttlScope is 'session'" : undefined
export const withoutTokens = ({ capabilities }: LeaseStore): string | undefined =>
  capabilities.fencing === 'none' ? "capabilities.fencing is 'none'" : undefined
export const withoutReaders = ({ capabilities }: LeaseStore): string | undefined =>
  capabilities.shared ? undefined : 'capabilities.shared is false'
export const withoutPermits = ({ capabilities }: LeaseStore): string | undefined =>
  capabilities.capacityMax < 3
    ? `capabilities.capacityMax is ${capabilities.capacityMax}`
    : undefined

/** The shortest TTL that is reliable on a busy machine. */
export function shortMs({ capabilities }: LeaseStore): number {
  const { ttlMinMs, ttlStepMs } = capabilities
  return Math.ceil(Math.max(ttlMinMs, 400) / ttlStepMs) * ttlStepMs
}

/** A request with a fresh attempt, whose lease does not end within a case. */
export function requestFor(
  fixture: LeaseContext,
  name: string,
  overrides: Partial<LeaseRequest> = {},
): LeaseRequest {
  const ttlMs = shortMs(fixture.store) * 100
  return { name, ttlMs, attemptId: fixture.runtime.random.id('conformance'), ...overrides }
}

/** Tries once to acquire the lease, and checks that it is granted. */
export async function acquire(store: LeaseStore, request: LeaseRequest): Promise<Lease> {
  const { lease } = await store.acquire(request)
  check(lease !== undefined, `"${request.name}" is free`)
  return lease
}

/** Tries once to acquire the lease, and checks that it is refused. */
export async function expectBusy(store: LeaseStore, request: LeaseRequest): Promise<number> {
  const result = await store.acquire(request)
  check(result.lease === undefined, `"${request.name}" is not to be had`)
  check(result.askAgainInMs > 0, 'a refusal says when to ask again')
  return result.askAgainInMs
}

/** Queues for the lease. It retries when woken, or after the delay that the store suggested. */
export async function waitFor(
  fixture: LeaseContext,
  store: LeaseStore,
  request: LeaseRequest,
  fair = false,
): Promise<Lease> {
  const wakes = notifier(fixture.runtime.timers)
  const queued = { ...request, line: { fair, wake: () => wakes.notify() } }
  for (;;) {
    wakes.clear()
    const result = await store.acquire(queued)
    if (result.lease) return result.lease
    await wakes.wait({ timeoutMs: result.askAgainInMs })
  }
}

/** Checks that fencing tokens increase, if the store has them. */
export function checkTokenOrder(before: Lease, after: Lease): void {
  if (before.token === undefined || after.token === undefined) return
  check(before.token < after.token, `token ${after.token} follows ${before.token}`)
}
