/**
 * A lock that issues increasing fencing tokens, and a resource that rejects any token below the largest that it has seen. A
 * lease can expire unobserved at any time, and then only the tokens enforce order.
 */
import { type Model, mixBits } from '../linearizability/model.ts'
import { formatValue } from './value.ts'

export type FencedLockInput =
  | { readonly type: 'acquire' }
  | { readonly type: 'release'; readonly token: bigint }
  /** A use of the protected resource. */
  | { readonly type: 'write'; readonly token: bigint }

/** An acquire returns its token, or null if the lock is held. The others return whether they succeeded. */
export type FencedLockOutput = bigint | boolean | null

export interface FencedLockState {
  /** `someone`: an acquisition that took the lock, but whose token is unknown. */
  readonly holder: bigint | 'nobody' | 'someone'
  /** Largest token given, as far as it is known. */
  readonly given: bigint
  /** Largest token that the resource has seen. */
  readonly seen: bigint
}

export interface FencedLockOptions {
  /** Whether the lock can expire without a release, as a lease does. Default true. */
  readonly expires?: boolean
}

const holderHashes = { someone: 2, nobody: 3 }

/** The model of a lock with fencing tokens, and of the resource that compares them. */
export function fencedLock({
  expires = true,
}: FencedLockOptions = {}): Model<FencedLockState, FencedLockInput, FencedLockOutput> {
  // Each step returns the next state, or `undefined` if it is impossible. An output is `undefined` if the call's end is unknown.
  function applyAcquire(
    state: FencedLockState,
    output: FencedLockOutput | undefined,
  ): FencedLockState | undefined {
    const isHeld = state.holder !== 'nobody'
    const wasRefused = output === null || output === false
    if (wasRefused) return isHeld ? state : undefined
    // Only an expiry could have freed the lock. A call with an unknown end may have been refused.
    if (isHeld && !expires) return output === undefined ? state : undefined
    if (typeof output !== 'bigint') return { ...state, holder: 'someone' }
    if (output <= state.given) return undefined
    return { ...state, holder: output, given: output }
  }

  function applyRelease(
    state: FencedLockState,
    token: bigint,
    output: FencedLockOutput | undefined,
  ): FencedLockState | undefined {
    const isNewToken = token > state.given
    const holds = state.holder === token || (state.holder === 'someone' && isNewToken)
    // The holder is refused only after an expiry.
    if (output === false) return holds && !expires ? undefined : state
    if (!holds) return output === undefined ? state : undefined
    return { ...state, holder: 'nobody', given: isNewToken ? token : state.given }
  }

  return {
    name: 'fenced-lock',
    initial: { holder: 'nobody', given: 0n, seen: 0n },
    step(state, input, output) {
      if (input.type === 'acquire') return applyAcquire(state, output)
      if (input.type === 'release') return applyRelease(state, input.token, output)
      const accepted = input.token >= state.seen
      if (output !== undefined && output !== null && output !== accepted) return undefined
      return accepted ? { ...state, seen: input.token } : state
    },
    reads: (input, output) => output === false || (input.type === 'acquire' && output === null),
    equal: (a, b) => a.holder === b.holder && a.given === b.given && a.seen === b.seen,
    hash: ({ holder, given, seen }) =>
      mixBits(Number(BigInt.asIntN(32, given)) ^ Math.imul(Number(BigInt.asIntN(32, seen)), 31)) ^
      (typeof holder === 'bigint' ? 1 : holderHashes[holder]),
    describe(input, output) {
      if (input.type === 'acquire') return `acquire → ${formatValue(output)}`
      return `${input.type} with ${input.token} → ${formatValue(output)}`
    },
  }
}
