/**
 * The operator's view of the half messages of one name. It covers both kinds of evidence, because a deploy may have added
 * or removed `checkBack`.
 */
import type { Page } from '../../../core/ports/node.ts'
import {
  listParked,
  type ParkedDecisions,
  redriveParked,
} from '../../../core/primitives/decision/parked-decisions.ts'
import type { Decision } from '../../../core/primitives/decision/types.ts'
import { type HalfState, isParked, type SenderContext } from './check-back.ts'
import type { LocalOutcome } from './commit-marker.ts'

export interface ParkedMessage {
  readonly id: string
  readonly reason: string
}

/** The two kinds have their own keys: a message has either a marker or a check-back. */
export const markerPrefix = (name: string): string => `half-message/${name}/`
export const functionPrefix = (name: string): string => `checked-message/${name}/`

function bothKinds({ name, stored }: SenderContext): ParkedDecisions<HalfState>[] {
  return [markerPrefix(name), functionPrefix(name)].map((prefix) => ({
    stored,
    prefix,
    isParked,
    async find(id) {
      const page = { prefix: `${prefix}${id}/`, limit: 1_000 }
      const decisions = await stored.list<HalfState | null, LocalOutcome>(page)
      return decisions.filter(({ state }) => state?.id === id)
    },
    // The character after the slash.
    endOf: (id) => `${prefix}${id}0`,
  }))
}

/** Merges both kinds in the order of their keys, so that `page.after` skips none. */
export async function* listParkedMessages(
  context: SenderContext,
  page: Page = {},
): AsyncGenerator<ParkedMessage> {
  const lists = bothKinds(context).map((kind) => listParked(kind, page))
  const heads = await Promise.all(lists.map((list) => list.next()))
  const keyOf = ({ state }: Decision<HalfState, unknown>): Buffer => Buffer.from(`${state.id}/`)
  for (let remaining = page.limit ?? Number.POSITIVE_INFINITY; remaining > 0; remaining -= 1) {
    const [first, second] = heads.map((head) => (head.done ? undefined : head.value))
    const isFirst = first && (!second || Buffer.compare(keyOf(first), keyOf(second)) <= 0)
    const next = isFirst ? first : second
    if (next === undefined || page.signal?.aborted) return
    yield { id: next.state.id, reason: next.state.reason ?? '' }
    const index = isFirst ? 0 : 1
    if (remaining > 1) heads[index] = await (lists[index] as (typeof lists)[number]).next()
  }
}

export async function redriveMessages(
  context: SenderContext,
  ids: readonly string[] | 'all',
): Promise<number> {
  let count = 0
  for (const kind of bothKinds(context)) count += await redriveParked(kind, ids)
  return count
}

/** @returns whether this call decided a half message. */
export async function resolveMessage(
  context: SenderContext,
  id: string,
  decision: 'commit' | 'rollback',
): Promise<boolean> {
  const { node, name, stored } = context
  const outcome = decision === 'commit' ? 'committed' : 'rolled-back'
  let isResolved = false
  for (const kind of bothKinds(context)) {
    // A marker that can still be read is better evidence than an operator.
    const mustBeParked = kind.prefix === markerPrefix(name)
    for (const { key } of await kind.find(id)) {
      const decided = await stored.decide<HalfState, LocalOutcome>(key, outcome, {
        followUp: outcome === 'committed',
        when: (decision) =>
          decision !== undefined &&
          !decision.state.isCommitted &&
          (!mustBeParked || decision.state.reason !== undefined),
      })
      isResolved ||= decided?.won === true
    }
  }
  if (isResolved) node.observer.event('halfMessageResolved', { name, id, decision })
  return isResolved
}
