/**
 * Lists and redrives parked decisions, which cannot continue without an operator.
 */
import { InvalidArgumentError, LimitExceededError } from '../../errors/errors.ts'
import { requireText, shownValue } from '../../options/arguments.ts'
import type { Page } from '../../ports/node.ts'
import type { Decision, Decisions } from './types.ts'

const pageMax = 100

/** The id of the request that tells the owner to redrive. */
export const redriveRequest = 'redrive'

export interface ParkedDecisions<State> {
  readonly stored: Pick<Decisions, 'list' | 'request'>
  readonly prefix: string
  /** @param outcome is set if only follow-up work remains. */
  isParked(state: State, outcome: unknown): boolean
  /** Returns all decisions of one id, parked or not. */
  find(id: string): Promise<readonly Decision<State | null, unknown>[]>
  /** Returns the cursor between the keys of this id and those of later ids. */
  endOf(id: string): string
}

type ParkedDecision<State> = Decision<State, unknown>

function isParkedDecision<State>(
  { isParked }: Pick<ParkedDecisions<State>, 'isParked'>,
  decision: Decision<State | null, unknown>,
): decision is ParkedDecision<State> {
  const { status, state, outcome } = decision
  return status !== 'settled' && state !== null && isParked(state, outcome)
}

/**
 * Yields parked decisions in key order, by scanning the whole prefix. `page.after` is an id, and the page must have passed
 * `requirePage`.
 */
export async function* listParked<State>(
  decisions: Omit<ParkedDecisions<State>, 'find'>,
  page: Page = {},
): AsyncGenerator<ParkedDecision<State>> {
  const { stored, prefix, endOf } = decisions
  const { limit = Number.POSITIVE_INFINITY, signal } = page
  let after = page.after === undefined ? prefix : endOf(page.after)
  for (let count = 0; ;) {
    const batch = await stored.list<State | null, unknown>({ prefix, after, limit: pageMax })
    for (const decision of batch) {
      after = decision.key
      if (!isParkedDecision(decisions, decision)) continue
      if (signal?.aborted) return
      yield decision
      count += 1
      if (count === limit) return
    }
    if (batch.length < pageMax) return
  }
}

/** @throws {InvalidArgumentError} */
export function requireIds(ids: readonly string[] | 'all'): void {
  if (ids === 'all') return
  if (!Array.isArray(ids)) {
    throw new InvalidArgumentError(`ids are ${shownValue(ids)}; expected a list, or 'all'`)
  }
  for (const id of ids) requireText('id', id, 200)
}

/**
 * Redrives parked decisions. The ids must have passed `requireIds`.
 * @returns how many were redriven.
 */
export async function redriveParked<State>(
  decisions: ParkedDecisions<State>,
  ids: readonly string[] | 'all',
): Promise<number> {
  let count = 0
  async function redrive({ key }: ParkedDecision<State>): Promise<void> {
    const result = await decisions.stored.request(key, { id: redriveRequest, body: null })
    if (result === 'full') throw new LimitExceededError(`too many requests wait for "${key}"`)
    if (result === 'stored') count += 1
  }
  if (ids === 'all') {
    for await (const decision of listParked(decisions)) await redrive(decision)
    return count
  }
  for (const id of new Set(ids)) {
    for (const decision of await decisions.find(id))
      if (isParkedDecision(decisions, decision)) await redrive(decision)
  }
  return count
}
