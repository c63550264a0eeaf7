/**
 * The `forkOf` of a fork's metadata, a stored format: `ID@CREATED:CALL:CONTINUATIONS:CUT`. It names the point of the original at
 * which the copy ends, and so shows whether the fork's journal is complete. `CALL` is a hash of `before` and `number`, which
 * identifies a repeated `fork` after the original has changed or expired.
 */
import { HoldfastError } from '../../../../core/errors/errors.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { History } from '../replay/history.ts'
import type { ForkOptions } from '../types.ts'

const hashKey = new Uint8Array(32)

export const hashForkCall = (runtime: Runtime, { before, number = 1 }: ForkOptions): string =>
  runtime.cryptography.hmac(hashKey, `${number}:${before}`).slice(0, 16)

export const formatForkOf = (
  origin: StoredJob,
  callHash: string,
  history: History,
  forkPosition: number,
): string =>
  `${origin.id}@${origin.createdAtMs}:${callHash}:${history.continuations}:${forkPosition}`

export function isForkAt(forkOf: string | undefined, originId: string, callHash: string): boolean {
  const [, id, hash] = forkOf?.match(/^(.*)@[^:@]+:([^:@]+):\d+:\d+$/s) ?? []
  return id === originId && hash === callHash
}

/** A fork that has copied steps with a compensation also needs the ledger. */
export const isIncompleteFork = (forkOf: string | undefined, history: History): boolean =>
  isPartialCopy(forkOf, history) || (history.fork?.sharesSteps === true && !history.ledger)

/** A `forked` entry before the cut is a copy of the original's. A continuation of the fork removes its own. */
export function isPartialCopy(forkOf: string | undefined, history: History): boolean {
  const point = forkOf?.match(/:(\d+):(\d+)$/)
  if (!point) return false
  return history.continuations <= Number(point[1]) && (history.fork?.at ?? -1) < Number(point[2])
}

export function incompleteForkError(id: string, remedy: string): HoldfastError {
  const message = `the fork "${id}" has an incomplete history, and has run nothing; ${remedy}`
  return new HoldfastError('fork-incomplete', 'not-applied', message, { details: { id } })
}
