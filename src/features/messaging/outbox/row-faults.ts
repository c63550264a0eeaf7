/**
 * Decides whether a failed send is the fault of its row. Only then is the row parked: a dead letter needs an operator,
 * and stops its key. A fault of the engine blocks the destination until it is repaired.
 */

import { hasErrorCode } from '../../../core/errors/client-error.ts'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { type HoldfastError, isHoldfastError, isRefusal } from '../../../core/errors/errors.ts'
import type { OutboxRow } from './outbox-table.ts'

export interface RowFaults {
  /** The destination has stored this row. */
  onAccepted(row: OutboxRow): void
  isRowFault(row: OutboxRow, error: unknown): boolean
}

/** These errors concern the store or the process, not the row. */
const storeErrorCodes: readonly string[] = ['configuration', 'corrupt-data', 'format-too-new']
/** Postgres's data exceptions; a packet, character or length that MySQL refuses. */
const valueCodes = /^(22[0-9A-Z]{3}|1153|1366|1406)$/
const tooLarge = /too[ _](?:large|long|big)|larger than|max_payload|maximum payload/i
/** How many rejections put the blame on a row. One counts only if the destination has accepted another row since the last. */
const strikesMax = 3
const suspectsMax = 1_000

export function trackRowFaults(): RowFaults {
  /** By destination. */
  const acceptedCounts = new Map<string, number>()
  /** By `seq`. */
  const suspects = new Map<string, { readonly strikes: number; readonly accepted: number }>()

  /** An engine's refusal that names no value is blamed on the row only if other rows keep passing. */
  function hasStruckOut({ seq, target }: OutboxRow): boolean {
    const accepted = acceptedCounts.get(target) ?? 0
    const before = suspects.get(String(seq))
    const strikes = before === undefined ? 0 : before.strikes + (accepted > before.accepted ? 1 : 0)
    if (suspects.size >= suspectsMax) suspects.clear()
    if (strikes < strikesMax) suspects.set(String(seq), { strikes, accepted })
    else suspects.delete(String(seq))
    return strikes >= strikesMax
  }

  return {
    onAccepted({ target }) {
      acceptedCounts.set(target, (acceptedCounts.get(target) ?? 0) + 1)
    },
    isRowFault(row, error) {
      if (isRefusal(error)) return true
      if (!isHoldfastError(error) || error.outcome !== 'invalid') return false
      if (storeErrorCodes.includes(error.code)) return false
      if (error.code === 'schema-mismatch' || !isFromClient(error)) return true
      return (
        hasErrorCode(error, valueCodes) || tooLarge.test(errorMessage(error)) || hasStruckOut(row)
      )
    },
  }
}

/** Drivers keep the client's error as the cause. Holdfast's own checks of a message have none. */
function isFromClient({ cause }: HoldfastError): boolean {
  return cause !== undefined && (!isHoldfastError(cause) || isFromClient(cause))
}
