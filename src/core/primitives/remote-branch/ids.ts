/**
 * The ids by which participants deduplicate. They are stored in other services, so their formats never change.
 */
import { sha256Hex } from '../../runtime/sha256.ts'

/** A global transaction id that is the same whenever the parts are. */
export const deriveGid = (...parts: readonly string[]): string =>
  sha256Hex(JSON.stringify(parts)).slice(0, 32)

/** A callee appends digits for the branches that it adds, so the width is fixed. Both indexes start at 0. */
export const toBranchId = (stepIndex: number, itemIndex?: number): string =>
  String(stepIndex + 1).padStart(2, '0') + String((itemIndex ?? -1) + 1).padStart(4, '0')

/** Ends the ids of a transaction's steps. Transactions of release 0.4 and earlier have no `gid`. */
export const stepIdSuffix = (gid: string | undefined): string =>
  gid === undefined ? '' : `~${gid.slice(-16)}`
