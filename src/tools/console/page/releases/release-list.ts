/**
 * Rollouts as processes publish them, and the sentences that say where each stands.
 */
import { latestBySection, type Published, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { formatDuration } from '../parts/quantity.tsx'

export interface Health {
  readonly calls: number
  readonly errorShare: number
  readonly p99Ms: number
}

export interface Run {
  readonly id: string
  readonly release: string
  readonly present: string
  readonly percents: readonly number[]
  readonly step: number
  readonly elapsedMs: number
  readonly isHeld: boolean
  readonly waiting: string
  readonly measured?: { readonly next: Health; readonly present: Health }
  readonly end?: { readonly status: string; readonly reason?: string }
}

export interface Rollout {
  readonly name: string
  readonly service: string
  readonly present?: string
  /** Those that have a process. */
  readonly releases: readonly string[]
  readonly everyMs: number
  readonly last?: Run
}

export function selectRollouts(view: ConsoleView): Published<Rollout>[] {
  return latestBySection(readSections<Rollout>(view, 'rollouts/'))
}

export function titleOf({ service, last }: Rollout): string {
  if (last === undefined) return `${service} has no recent rollout`
  const subject = `${service} ${last.release}`
  if (last.end === undefined) return `${subject} has ${last.percents[last.step]} % of the users`
  return `${subject} ${last.end.status === 'committed' ? 'is committed' : 'was rolled back'}`
}

/** What happens next, or why nothing does. */
export function describeNextStep(run: Run, everyMs: number): string {
  if (run.end !== undefined)
    return run.end.reason === undefined ? 'It has all users.' : `Why: ${run.end.reason}.`
  if (run.isHeld)
    return 'An operator holds it here. It still goes back by itself if it is not healthy.'
  if (run.waiting === 'no-process') return `It waits for a process of ${run.release}.`
  if (run.waiting === 'inconclusive')
    return 'The figures are too close to its rule; it waits for more calls.'
  if (run.waiting !== 'too-early') return 'It waits for more calls.'
  return `If it stays healthy, it goes on in ${formatDuration(everyMs - run.elapsedMs)}.`
}
