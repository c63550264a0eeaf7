/**
 * The options of remote steps and of `each`, which TCC and two-phase commit share.
 */
import type { RemoteBranch } from '../../../core/primitives/remote-branch/types.ts'

export interface RemoteOptions<Sent, Result> {
  /** A branch in another service, from `remoteBranch`. */
  readonly remote: RemoteBranch<Sent, Result>
  /**
   * Time limit of one call, including the repeats of a first phase. 1 to 86_400_000.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number
}

interface InputOption<Input, Results, Sent> {
  /**
   * Computes what the branch gets in both phases. It must be pure, because it can run twice, and before earlier steps.
   * Reading `results` costs one more write.
   * @defaultValue the transaction's input
   */
  readonly input: (input: Input, context: { readonly results: Results }) => NoInfer<Sent>
}

export type RemoteCommitStep<Input, Results, Sent, Result> =
  | (RemoteOptions<Sent, Result> & InputOption<Input, Results, Sent>)
  | (RemoteOptions<Input, Result> & { readonly input?: undefined })

export interface ItemOptions<Input, Results, Item> {
  /** Lists the items. It is called once, and the list is stored. */
  readonly items: (input: Input, context: { readonly results: Results }) => readonly Item[]
  /**
   * How many items are in their first phase at a time. Above 1, they no longer take their locks in order. 1 to 100.
   * @defaultValue 1
   */
  readonly concurrency?: number
}
