/**
 * What the parts of a worker share while it holds one run.
 */
import { errorFields } from '../../../errors/describe-error.ts'
import { outcomeOf } from '../../../errors.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import type { Schema } from '../../../ports/schema.ts'
import { backoffMs } from '../../../runtime/backoff.ts'
import type { Deadlines } from '../../../runtime/lifecycle/deadlines.ts'
import { sleep } from '../../../runtime/sleep.ts'
import type { Claim, JobCore } from '../../core/core-contract.ts'
import type { Flow } from '../flow-contract.ts'
import { partsOf } from '../replay/entries.ts'
import type { TransactionSteps } from './transaction-steps.ts'

/** One version of a workflow. */
export interface Definition {
  readonly version: number
  readonly schema: Schema<unknown> | undefined
  run(input: unknown, flow: Flow): unknown
  /** @throws {InvalidArgumentError} the workflow declares its signals, and this is none of them. */
  requireSignal(name: string): void
}

export interface Site {
  readonly node: HoldfastNode
  readonly core: JobCore
  readonly claim: Claim
  readonly definition: Definition
  readonly deadlines: Deadlines
  readonly transactions: TransactionSteps
  /** The fields with which every event begins. */
  readonly about: { readonly workflow: string; readonly id: string }
}

const idLengthMax = 200
const hashKey = new Uint8Array(32)
const escaped = (text: string): string => text.replace(/[%/#@]/g, encodeURIComponent)

/**
 * The id of a step or child: `expense/claim-7/reserve@mjx3k2a1`. The part after `@` tells a run from an earlier one with the same
 * id. Other systems store it, so its form never changes.
 * @param retries of a child by an operator: each needs a new job.
 */
export function callIdOf(site: Site, continuations: number, key: string, retries = 0): string {
  const { name, number, kind } = partsOf(key)
  const { id, createdAtMs } = site.claim.job
  // The id of a child is that of a job, which cannot have a NUL.
  const own = kind === 'child' ? escaped(name).replaceAll('\0', '%00') : escaped(name)
  const call = number === 1 ? own : `${own}#${number}`
  const pass = continuations === 0 ? '' : `.${continuations}`
  const child = kind === 'child' ? `-${retries + 1}` : ''
  const run = `${Math.floor(createdAtMs).toString(36)}${pass}${child}`
  const whole = `${escaped(site.about.workflow)}/${id}/${call}@${run}`
  if (whole.length <= idLengthMax) return whole
  const hash = site.node.runtime.cryptography.hmac(hashKey, whole).slice(0, 32)
  return `${whole.slice(0, idLengthMax - 33).toWellFormed()}~${hash}`
}

const outageBackoff = { baseMs: 100, capMs: 5_000 }

/** Retries a call of the store for as long as the run is held, so that an outage does not abandon the steps that are running. */
export async function persistently<Result>(
  site: Site,
  work: () => Promise<Result>,
): Promise<Result> {
  const { node, claim, about } = site
  const { timers, random } = node.runtime
  for (let failures = 1; ; failures++) {
    try {
      return await work()
    } catch (error) {
      if (claim.stopped !== undefined || outcomeOf(error) === 'invalid') throw error
      const retryMs = Math.round(backoffMs(outageBackoff, random, 'workflow-outage', failures))
      node.observer.event('workflowStoreFailed', { ...about, retryMs, ...errorFields(error) })
      await sleep(timers, retryMs, { signal: claim.signal })
    }
  }
}
