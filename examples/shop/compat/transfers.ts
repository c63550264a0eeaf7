/**
 * A step of the gift card transfer of release 0.4. A TCC that is taken over only confirms or cancels.
 */
import { refuse } from 'holdfast'
import type { TccStep } from 'holdfast/transactions'
import type { GiftRequest, Leg } from '../shared/contracts.ts'
import type { BranchMethod } from '../shared/shop-branch.ts'
import { callLegacy } from './branches.ts'

export function legacyLeg(
  method: BranchMethod<Leg>,
  legOf: (request: GiftRequest) => Leg,
): TccStep<GiftRequest, unknown, null, false> {
  return {
    try: () => refuse('the shop was upgraded'),
    confirm: (request, { id }) => callLegacy(method, 'confirm', id, legOf(request)),
    cancel: (request, { id }) => callLegacy(method, 'cancel', id, legOf(request)),
  }
}
