/**
 * What an action did to each entry, and how the results of its batches add up. The page uses this too.
 */
import type { ActionReason, Selected, WorkActResult, WorkEntry, WorkKind } from './types.ts'

export type Verdict =
  | { readonly outcome: 'applied' }
  | { readonly outcome: ActionReason['outcome']; readonly reason: string }

export const applied: Verdict = { outcome: 'applied' }
export const requested = (reason: string): Verdict => ({ outcome: 'requested', reason })
export const skipped = (reason: string): Verdict => ({ outcome: 'skipped', reason })

const words = (status: string): string => status.replaceAll('-', ' ')

export const gone: Verdict = skipped('it is no longer stored')
export const changed = (status?: string): Verdict =>
  skipped(`it has changed since it was shown${status ? `, and is now ${words(status)}` : ''}`)
export const notAllowed = (status: string): Verdict =>
  skipped(`it is ${words(status)}, which does not allow that`)

/** Ends a feature's command from inside one of its conditional writes. */
export class SkipError extends Error {
  readonly verdict: Verdict

  constructor(verdict: Verdict) {
    super('the entry was skipped')
    this.verdict = verdict
  }
}

/** Whether several entries of one name can have the same id, so that only the revision tells them apart. */
export const sharesIds = (kind: WorkKind): boolean =>
  kind === 'message' || kind === 'outbox' || kind === 'half-message'

type Revised = Pick<WorkEntry, 'status' | 'revision'>

export const isAsShown = ({ revision }: Selected, entry: Revised): boolean =>
  revision === undefined || revision === entry.revision || revision === entry.status

/** Finds the one that the operator means among the entries of an id. It never guesses, and never takes several. */
export function pickShown<Candidate extends Revised>(
  selected: Selected,
  candidates: readonly Candidate[],
  allows: (candidate: Candidate) => boolean = () => true,
): Candidate | Verdict {
  if (candidates[0] === undefined) return gone
  const shown = candidates.filter((candidate) => isAsShown(selected, candidate))
  if (shown[0] === undefined) return changed(candidates[1] ? undefined : candidates[0].status)
  const [first, second] = shown.filter(allows)
  if (first === undefined) return notAllowed(shown[0].status)
  return second ? skipped('several entries have this id; choose one by its revision') : first
}

export const isVerdict = (value: object): value is Verdict => 'outcome' in value

export const noResult: WorkActResult = { applied: 0, skipped: 0 }
const reasonsMax = 20

export function toResult(id: string, verdict: Verdict): WorkActResult {
  if (verdict.outcome === 'applied') return { applied: 1, skipped: 0 }
  const reasons = [{ outcome: verdict.outcome, text: verdict.reason, count: 1, id }]
  if (verdict.outcome === 'skipped') return { applied: 0, skipped: 1, reasons }
  return { applied: 1, requested: 1, skipped: 0, reasons }
}

/** The sum has no `next`. Of two failures it has the less certain one. */
export function addResults(earlier: WorkActResult, later: WorkActResult): WorkActResult {
  const sum = (field: 'requested' | 'followers' | 'unsearched') => {
    const count = (earlier[field] ?? 0) + (later[field] ?? 0)
    return count > 0 && { [field]: count }
  }
  const reasons = mergeReasons([...(earlier.reasons ?? []), ...(later.reasons ?? [])])
  const failure =
    later.failure?.outcome === 'unknown' ? later.failure : (earlier.failure ?? later.failure)
  return {
    applied: earlier.applied + later.applied,
    skipped: earlier.skipped + later.skipped,
    ...sum('requested'),
    ...sum('followers'),
    ...sum('unsearched'),
    ...(reasons.length > 0 && { reasons }),
    ...(failure && { failure }),
  }
}

function mergeReasons(reasons: readonly ActionReason[]): ActionReason[] {
  const byText = new Map<string, ActionReason>()
  for (const reason of reasons) {
    const key = `${reason.outcome} ${reason.text}`
    const earlier = byText.get(key)
    byText.set(key, earlier ? { ...earlier, count: earlier.count + reason.count } : reason)
  }
  return [...byText.values()].slice(0, reasonsMax)
}

/** Such as "Skipped order-7: it is past its pivot." */
export function describeReason({ outcome, text, count, id }: ActionReason): string {
  const subject = count === 1 ? id : `${count.toLocaleString('en')}, such as ${id}`
  return `${outcome === 'skipped' ? 'Skipped' : 'Not done yet for'} ${subject}: ${text}.`
}
