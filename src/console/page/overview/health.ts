/**
 * One list of the findings from the processes and from the store, and what the overview may say if it is empty.
 */
import type { WorkKind } from '../../work/types.ts'
import type { ConsoleView } from '../data/view.ts'
import { queuesOf } from '../queues/queue-list.ts'
import { transactionsOf } from '../transactions/transaction-list.ts'
import { type Finding, findingsOf } from './findings.ts'
import { type StoreAnswers, storeFindings } from './store-findings.ts'

export interface HealthInput {
  readonly view: ConsoleView
  readonly isLive: boolean
  /** `undefined` until the session has loaded. */
  readonly readsStore: boolean | undefined
  readonly kinds: readonly WorkKind[]
  readonly answers: StoreAnswers
  /** Kinds whose last answer is too old to vouch for. */
  readonly stale: readonly WorkKind[]
}

export interface Health {
  /** Most severe first. */
  readonly findings: readonly Finding[]
  /** The subtitle of the overview. */
  readonly verdict: string | undefined
}

export function healthOf(input: HealthInput): Health {
  const { view, answers } = input
  const stored = storeFindings(answers).filter((finding) => !isToldByProcesses(finding, view))
  const all = [...findingsOf(view), ...stored]
  const findings = (['bad', 'warn'] as const).flatMap((tone) =>
    all.filter((finding) => finding.tone === tone),
  )
  const calm = findings.length === 0 ? 'Nothing needs you now.' : undefined
  return { findings, verdict: doubtOf(input) ?? calm }
}

function doubtOf({ isLive, readsStore, kinds, answers, stale }: HealthInput): string | undefined {
  if (!isLive) return 'The present state is unknown.'
  if (readsStore === false)
    return 'This console cannot read the store, so it knows only what processes report.'
  const isUnread = (kind: WorkKind): boolean => answers[kind] === undefined || stale.includes(kind)
  if (kinds.length === 0 || kinds.some(isUnread)) return 'Reading the store …'
  const named = [answers.job, answers.workflow].flatMap((answer) => answer?.output?.names ?? [])
  if (named.some(({ health }) => health === undefined))
    return 'The store is read through a process of release 0.3, which does not check workers and backlogs.'
  const isCounting = answers.schedule?.output?.names.some(({ isPartial }) => isPartial)
  return isCounting ? 'Still checking a large set of schedules …' : undefined
}

function isToldByProcesses({ work }: Finding, view: ConsoleView): boolean {
  if (work?.kind === 'saga')
    return transactionsOf(view).some(({ name, group }) => name === work.name && group === 'stuck')
  const queue = work?.kind === 'message' && queuesOf(view).find(({ name }) => name === work.name)
  return !!queue && (work?.status === 'dead' ? queue.dead > 0 : queue.ages)
}
