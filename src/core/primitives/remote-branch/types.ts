/**
 * A branch in another service, as coordinators and message relays call it. The terms are those of DTM's participant protocol.
 */
import type { HoldfastNode } from '../../ports/node.ts'

export type BranchProtocol = 'tcc' | 'saga' | 'xa' | 'msg'

export type BranchOperation =
  'try' | 'confirm' | 'cancel' | 'action' | 'compensate' | 'commit' | 'rollback'

export interface BranchRequest<Input = unknown> {
  readonly protocol: BranchProtocol
  readonly operation: BranchOperation
  /** The global transaction id: 32 lowercase hex digits. */
  readonly gid: string
  /** Digits that identify the branch within its transaction. */
  readonly branchId: string
  /** The readable id of the step or message, for logs. */
  readonly id: string
  readonly input: Input
  /** Where the callee registers further branches. It contains a secret. */
  readonly coordinatorUrl?: string | undefined
  /** In a rollback: the caller saw the first phase succeed. A branch that has no trace of it fails, and reports no empty rollback. */
  readonly isApplied?: boolean | undefined
  /** In an XA rollback: the `databaseId` of the response to the first phase. */
  readonly databaseId?: string | undefined
  /** In a rollback: a `branch` only responds with its `state`, and changes nothing. Any other callee rolls back. */
  readonly asksState?: boolean | undefined
  readonly timeoutMs: number
  readonly signal?: AbortSignal | undefined
}

/** `applied`: the first phase has taken effect, and no decision has arrived. */
export type BranchProgress = 'not-applied' | 'applied' | 'committed'

/** `ongoing`: repeat the request later, and count no failure. */
export type BranchResponse<Result = unknown> =
  | {
      readonly status: 'done'
      readonly result: Result | undefined
      /** Identifies the database in which an XA branch has prepared. */
      readonly databaseId?: string
    }
  | {
      readonly status: 'refused'
      readonly reason: string
      /** The `details` of the refusal. */
      readonly details?: Readonly<Record<string, unknown>>
      /** The callee has stored this refusal, so no request of this branch has taken effect or will. */
      readonly isFinal?: boolean
      /** It is the refusal of a call in the handler, which may have had effects outside its database. */
      readonly isInDoubt?: boolean
    }
  | {
      readonly status: 'ongoing'
      /** The answer to `asksState`. */
      readonly state?: BranchProgress
    }

export type BranchCaller = Pick<HoldfastNode, 'runtime' | 'observer'>

/** What `remoteBranch()` returns. */
export interface RemoteBranch<Input = unknown, Result = unknown> {
  /**
   * The target of an operation, without credentials or query, for display.
   * @throws {InvalidArgumentError} the branch has no target for it.
   */
  addressOf(protocol: BranchProtocol, operation: BranchOperation): string
  /** The same with its query, as a callee registers it. Only a branch over HTTP has it. */
  urlOf?(protocol: BranchProtocol, operation: BranchOperation): string
  /** Its URLs leave `compensate` out, so a saga has nothing to undo. */
  readonly omitsCompensation?: boolean
  /** Whether the callee understands `asksState`, or `undefined` until it has responded. */
  reportsState?(): boolean | undefined
  /** A hash that is equal for steps whose XA decisions reach the same target. */
  hashXaTarget?(step: string, salt: string): string | undefined
  /**
   * Sends one request, with the current trace context. It neither retries nor follows redirects.
   * @throws an error with the outcome `not-applied` or `invalid` if nothing was sent, and `unknown` for any other failure.
   */
  readonly send: (
    caller: BranchCaller,
    request: BranchRequest<Input>,
  ) => Promise<BranchResponse<Result>>
}
