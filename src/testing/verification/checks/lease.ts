/**
 * Fencing: a paused lease holder may write late, and the resource must reject that write. The tokens that it accepts for a
 * name must therefore never decrease.
 */
import { type CheckReport, createFindings } from './findings.ts'

export interface Granted {
  readonly name: string
  readonly token: bigint
  readonly calledAt: number
  readonly returnedAt: number
}

export interface Accepted {
  readonly name: string
  readonly token: bigint
  /** In the resource's own order. */
  readonly at: number
}

export type LeaseFinding =
  'token repeated' | 'token went back' | 'accepted out of order' | 'never granted'

/**
 * Checks that the fencing tokens which a resource accepted for a name never decrease.
 *
 * @param completeGrants whether all grants were recorded. If not, a token without a grant is allowed, because the response may
 * have been lost.
 */
export function checkLease(
  grants: readonly Granted[],
  accepted: readonly Accepted[],
  completeGrants = false,
): CheckReport<LeaseFinding> {
  const found = createFindings<LeaseFinding>()
  const granted = new Map<string, ReadonlySet<bigint>>()
  for (const [name, entries] of Map.groupBy(grants, ({ name }) => name)) {
    const byCall = [...entries].sort((a, b) => a.calledAt - b.calledAt)
    const byReturn = [...entries].sort((a, b) => a.returnedAt - b.returnedAt)
    const tokens = new Set<bigint>()
    let returned = 0
    let largest: bigint | undefined
    for (const { token, calledAt } of byCall) {
      for (let grant = byReturn[returned]; grant !== undefined && grant.returnedAt < calledAt;) {
        if (largest === undefined || grant.token > largest) largest = grant.token
        returned += 1
        grant = byReturn[returned]
      }
      if (tokens.has(token)) found.add('token repeated', `"${name}" was granted ${token} twice`)
      else if (largest !== undefined && token < largest) {
        found.add('token went back', `"${name}" was granted ${token} after ${largest}`)
      }
      tokens.add(token)
    }
    granted.set(name, tokens)
  }
  for (const [name, entries] of Map.groupBy(accepted, ({ name }) => name)) {
    let largest: bigint | undefined
    for (const { token } of [...entries].sort((a, b) => a.at - b.at)) {
      if (completeGrants && granted.get(name)?.has(token) !== true) {
        found.add('never granted', `"${name}" accepted ${token}`)
      }
      if (largest !== undefined && token < largest) {
        found.add('accepted out of order', `"${name}" accepted ${token} after ${largest}`)
      } else largest = token
    }
  }
  return found.report(grants.length + accepted.length > 0)
}
