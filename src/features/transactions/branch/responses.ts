/**
 * What the executors of a branch tell the caller about a marker.
 */

import { ConfigurationError, isOwnRefusal, type Refusal } from '../../../core/errors/errors.ts'
import { refusalLengthMax, shorten } from '../../../core/errors/shorten.ts'
import type { BranchResponse } from '../../../core/primitives/remote-branch/types.ts'
import type { MarkerState } from '../participant/transitions.ts'
import { toWireValue } from '../remote/wire.ts'

const detailsLengthMax = 16_384

/** @param isStored its marker is stored. */
export function refusedResponse(refusal: Refusal, isStored: boolean): BranchResponse {
  const sent = toJsonDetails(refusal.details)
  const isInDoubt = !isOwnRefusal(refusal)
  return {
    status: 'refused',
    reason: shorten(refusal.message, refusalLengthMax),
    ...(sent && { details: sent }),
    ...(isInDoubt && { isInDoubt }),
    ...(isStored && !isInDoubt && { isFinal: true }),
  }
}

function toJsonDetails(details: Refusal['details']): Refusal['details'] | undefined {
  try {
    const text = JSON.stringify(toWireValue('the details', details))
    return text === '{}' || text.length > detailsLengthMax ? undefined : JSON.parse(text)
  } catch {
    return undefined // the refusal must arrive, with or without them
  }
}

/** The answer to `asksState`. It is `ongoing`, so that a caller that loses the `state` does not take it for a rollback. */
export function stateResponse(marker: MarkerState): BranchResponse {
  if (marker === 'confirmed') return { status: 'ongoing', state: 'committed' }
  return { status: 'ongoing', state: marker === 'applied' ? marker : 'not-applied' }
}

/** A failure and no refusal, because the next request may reach the right replica. */
export const missingBranchError = (id: string): ConfigurationError =>
  new ConfigurationError(
    `the first phase of "${id}" succeeded, but not in this database; give all replicas the same database, namespace and branch name`,
  )

/** For a rollback: one whose first phase succeeded is never empty. */
export function requireMarker(
  id: string,
  isApplied: boolean | undefined,
  marker: MarkerState,
): void {
  if (isApplied && (marker === 'new' || marker === 'refused')) throw missingBranchError(id)
}
