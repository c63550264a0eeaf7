/** Validates the arguments of every `LeaseStore` before anything is sent to the engine. */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireInteger, requireLength, shownValue } from '../../core/options/arguments.ts'
import type { Lease, LeaseCapabilities, LeaseRequest } from '../../core/ports/lease-store.ts'
import { requireName, requireNoNul } from './names.ts'

const ttlMaxMs = 86_400_000

/** @throws {InvalidArgumentError} */
export function requireRequest(request: LeaseRequest, capabilities: LeaseCapabilities): void {
  const { name, ttlMs, attemptId, holder = '', capacity, shared } = request
  requireLeaseName(name)
  requireAttempt(attemptId)
  requireTtl(ttlMs, capabilities)
  requireLength('holder', holder, 200)
  requireNoNul('holder', holder)
  if (capacity === undefined) return
  requireInteger('capacity', capacity, 1, capabilities.capacityMax)
  if (shared !== undefined) {
    throw new InvalidArgumentError('capacity and shared are both set; expected one of them')
  }
}

/** @throws {InvalidArgumentError} */
export function requireNext(lease: Lease, next: LeaseRequest, all: LeaseCapabilities): void {
  requireRequest(next, all)
  if (next.name === lease.name) return
  const names = `${shownValue(next.name)}; expected ${shownValue(lease.name)}, the lease's own`
  throw new InvalidArgumentError(`next.name is ${names}`)
}

/** @throws {InvalidArgumentError} */
export function requireTtl(ttlMs: number, { ttlMinMs }: LeaseCapabilities): void {
  requireInteger('ttlMs', ttlMs, ttlMinMs, ttlMaxMs)
}

/** @throws {InvalidArgumentError} */
export function requireLeaseName(name: string): void {
  requireName('name', name, 512)
}

/**
 * Engines store the id in space-separated text.
 * @throws {InvalidArgumentError}
 */
export function requireAttempt(attemptId: string): void {
  if (typeof attemptId === 'string' && /^[\w-]{1,64}$/.test(attemptId)) return
  const shown = shownValue(attemptId)
  throw new InvalidArgumentError(
    `attemptId is ${shown}; expected 1 to 64 characters of A-Z a-z 0-9 _ -`,
  )
}

/** Whether the request is for a semaphore or a read-write lock. */
export function isShared({ capacity = 1, shared }: LeaseRequest): boolean {
  return shared !== undefined || capacity > 1
}
