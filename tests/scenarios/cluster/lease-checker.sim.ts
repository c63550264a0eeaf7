/**
 * The checker of leases, by the world's clock. It sees every lease as its holder sees it, and a resource that is written
 * under the lease's token:
 *
 *   order      a lease that was asked for after another was granted has a larger token
 *   identity   a token belongs to one attempt only
 *   exclusion  at one instant no more leases are valid than the name allows
 *   fence      while the only holder's lease is valid, the resource accepts its writes
 */
import type { Lease } from '../../../src/core/ports/lease-store.ts'

export interface LeaseChecker {
  /** Call before asking. */
  asked(): LeaseQuestion
  /** Call with every validity that a holder learns by renewing. */
  renewed(hold: Hold, validUntilMs: number): void
  /** Call before releasing: from here on the holder claims nothing. */
  letGo(hold: Hold): void
  /** Writes to the resource under the token. */
  write(hold: Hold): void
  readonly grants: number
}

export interface LeaseQuestion {
  /** @param validUntilMs in the world's time. */
  granted(lease: Lease, validUntilMs: number): Hold
}

export interface Hold {
  readonly token: bigint
  readonly attemptId: string
  validUntilMs: number
}

export interface LeaseCheckerOptions {
  readonly capacity: number
  nowMs(): number
  fail(verdict: string, message: string): void
}

export function leaseChecker({ capacity, nowMs, fail }: LeaseCheckerOptions): LeaseChecker {
  const attempts = new Map<bigint, string>()
  let held: Hold[] = []
  let largestGranted = 0n
  let fence = 0n
  let grants = 0

  function checkExclusion(): void {
    held = held.filter((hold) => hold.validUntilMs > nowMs())
    if (held.length <= capacity) return
    fail('exclusion', `${held.map(describe).join(' and ')} are valid at ${nowMs()}`)
  }

  return {
    asked() {
      const before = largestGranted
      return {
        granted({ token = 0n, attemptId }, validUntilMs) {
          const owner = attempts.get(token)
          if (owner !== undefined && owner !== attemptId) {
            fail('identity', `token ${token} was granted to two attempts`)
          }
          if (owner === undefined && token <= before) {
            fail('order', `token ${token} was granted after token ${before}`)
          }
          attempts.set(token, attemptId)
          if (token > largestGranted) largestGranted = token
          grants += 1
          const hold: Hold = { token, attemptId, validUntilMs }
          held = held.filter((other) => other.token !== token)
          held.push(hold)
          checkExclusion()
          return hold
        },
      }
    },
    renewed(hold, validUntilMs) {
      hold.validUntilMs = validUntilMs
      if (!held.includes(hold)) held.push(hold)
      checkExclusion()
    },
    letGo(hold) {
      held = held.filter((other) => other !== hold)
    },
    write(hold) {
      if (capacity > 1) return
      if (hold.token >= fence) fence = hold.token
      else if (hold.validUntilMs > nowMs()) {
        fail('fence', `${describe(hold)} is valid at ${nowMs()}, yet the fence stands at ${fence}`)
      }
    },
    get grants() {
      return grants
    },
  }
}

function describe({ token, attemptId, validUntilMs }: Hold): string {
  return `token ${token} of attempt ${attemptId.slice(0, 6)} (until ${validUntilMs})`
}
