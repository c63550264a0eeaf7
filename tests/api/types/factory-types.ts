/**
 * `Parameters` and `ReturnType` read the last overload of a factory, which must be one that programs call.
 */
import type { HoldfastNode, holdfast } from 'holdfast'
import type { lock } from 'holdfast/coordination'
import type { queue } from 'holdfast/messaging'
import type { idempotency, participant, saga } from 'holdfast/transactions'

type Holds<Claim extends true> = Claim
type TakesNode<Factory extends (...values: never[]) => unknown> =
  HoldfastNode extends Parameters<Factory>[0] ? true : false
type Order = { readonly sku: string }

export type Claims = [
  Holds<ReturnType<typeof holdfast> extends HoldfastNode ? true : false>,
  Holds<TakesNode<typeof lock>>,
  Holds<TakesNode<typeof queue>>,
  Holds<TakesNode<typeof queue<Order>>>,
  Holds<TakesNode<typeof saga>>,
  Holds<TakesNode<typeof idempotency>>,
  Holds<TakesNode<typeof participant>>,
]
