/**
 * What the parts of a worker share while it holds one run.
 */

import { errorFields } from '../../../../core/errors/describe-error.ts'
import { outcomeOf } from '../../../../core/errors/errors.ts'
import { isStoreMisconfigured } from '../../../../core/primitives/calls/batcher.ts'
import { backoffMs } from '../../../../core/runtime/backoff.ts'
import type { Deadlines } from '../../../../core/runtime/lifecycle/deadlines.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import type { Claim } from '../../core/internal-types.ts'
import type { JobMeta } from '../../core/values.ts'
import type { ReplayedRun } from '../definition.ts'
import { findOwner } from '../fork/shared-steps.ts'
import { parseCallKey } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import type { TransactionSteps } from '../transactions/transaction-steps.ts'

export interface RunContext extends ReplayedRun {
  readonly claim: Claim
  readonly meta: JobMeta
  readonly ttlMs: number
  readonly deadlines: Deadlines
  readonly transactions: TransactionSteps
  /** Cleared once the steps that the last worker may have been running are recorded as interrupted. */
  wasInterrupted: boolean
}

/** When the run times out. A continuation or a fork brings its own time. */
export const runDeadlineAtMs = ({ meta }: RunContext, history: History): number | undefined =>
  history.isStrict === undefined ? meta.deadlineAtMs : history.deadlineAtMs

const idLengthMax = 200
const hashKey = new Uint8Array(32)
const escapeIdPart = (text: string): string => text.replace(/[%/#@]/g, encodeURIComponent)

/**
 * Builds the id of a step or child, such as `expense/claim-7/reserve@mjx3k2a1+5f0c1e9ab372`. The part after `@` distinguishes the run from
 * others with the same id, earlier or in another namespace. Other systems store these ids, so the format never changes, and all parts
 * come from the stored run.
 * @param isNewChild a child that replaces an earlier one needs another id, which its compensation does not share.
 */
export function buildCallId(
  context: Pick<RunContext, 'node' | 'about' | 'meta'> & { readonly claim: Pick<Claim, 'job'> },
  history: History,
  key: string,
  isNewChild = false,
): string {
  const record = history.records.get(key)
  if (record?.inheritedId !== undefined) return record.inheritedId
  const owner = isNewChild ? undefined : findOwner(history, key)
  const { name, number: ownNumber, kind, isCleanup } = parseCallKey(key)
  const number = owner?.number ?? ownNumber
  const { continuations } = history
  const { id, createdAtMs } = owner ?? context.claim.job
  const { salt } = owner ?? context.meta
  // The id of a child is that of a job, which cannot have a NUL.
  const escapedName =
    kind === 'child' ? escapeIdPart(name).replaceAll('\0', '%00') : escapeIdPart(name)
  const call = number === 1 ? escapedName : `${escapedName}#${number}`
  const pass = continuations === 0 ? '' : `.${continuations}`
  const { retries = 0, generation: ownGeneration = 0 } = record ?? {}
  const generation = owner?.generation ?? ownGeneration
  const repeat = kind === 'child' ? `-${isNewChild ? retries + 1 : 1}` : ''
  const run = `${Math.floor(createdAtMs).toString(36)}${pass}${repeat}${generation > 0 ? `-r${generation}` : ''}${isCleanup ? '-cleanup' : ''}${salt ? `+${salt}` : ''}`
  const fullId = `${escapeIdPart(context.about.workflow)}/${id}/${call}@${run}`
  if (fullId.length <= idLengthMax) return fullId
  const hash = context.node.runtime.cryptography.hmac(hashKey, fullId).slice(0, 32)
  return `${fullId.slice(0, idLengthMax - 33).toWellFormed()}~${hash}`
}

const outageBackoff = { baseMs: 100, capMs: 5_000 }

/** Retries a call of the store for as long as the run is held, so that an outage does not abandon the steps that are running. */
export async function retryWhileLeased<Result>(
  context: RunContext,
  work: () => Promise<Result>,
): Promise<Result> {
  const { node, claim, about } = context
  const { timers, random } = node.runtime
  for (let failures = 1; ; failures++) {
    try {
      return await work()
    } catch (error) {
      const isFinal = outcomeOf(error) === 'invalid' && !isStoreMisconfigured(error)
      if (claim.stopReason !== undefined || isFinal) throw error
      const retryMs = Math.round(backoffMs(outageBackoff, random, 'workflow-outage', failures))
      node.observer.event('workflowStoreFailed', { ...about, retryMs, ...errorFields(error) })
      await sleep(timers, retryMs, { signal: claim.signal })
    }
  }
}
