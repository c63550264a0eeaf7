/**
 * One list of the findings from the processes and from the store, and what the overview may say if it is empty.
 */

import type { RuleTarget } from '../../../../features/rules/types.ts'
import type { WorkKind, WorkName } from '../../work/types.ts'
import type { QueryState } from '../data/commands.ts'
import type { ConsoleView } from '../data/view.ts'
import { selectQueues } from '../queues/queue-list.ts'
import { kinds as kindLabels } from '../work/kinds.ts'
import type { Finding } from './finding.ts'
import { collectFindings } from './findings.ts'
import { type StoreResults, storeFindings } from './store-findings.ts'

export interface HealthInput {
  readonly view: ConsoleView
  readonly isLive: boolean
  /** `undefined` until the session has loaded. */
  readonly readsStore: boolean | undefined
  readonly kinds: readonly WorkKind[]
  readonly answers: StoreResults
  readonly rules?: QueryState<readonly RuleTarget[]>
  /** Kinds whose last answer is too old to vouch for. */
  readonly stale: readonly WorkKind[]
}

export interface Health {
  /** Most severe first. */
  readonly findings: readonly Finding[]
  /** The subtitle of the overview. */
  readonly verdict: string | undefined
}

export function assessHealth(input: HealthInput): Health {
  const { view, answers: results } = input
  const stored = storeFindings(results).filter((finding) => !isDuplicate(finding, view))
  const all = [...collectFindings(view, input.rules?.output), ...stored]
  const findings = (['bad', 'warn'] as const).flatMap((tone) =>
    all.filter((finding) => finding.tone === tone),
  )
  const healthyText = findings.length === 0 ? 'Nothing needs you now.' : undefined
  return { findings, verdict: describeUncertainty(input) ?? healthyText }
}

const checkedKinds = ['saga', 'half-message', 'webhook', 'branch'] as const
const isCut = ({ isPartial }: WorkName): boolean => isPartial === true

function describeUncertainty({
  isLive,
  readsStore,
  kinds,
  answers: results,
  stale,
  rules,
}: HealthInput): string | undefined {
  if (!isLive) return 'The present state is unknown.'
  if (readsStore === false)
    return 'This console cannot read the store, so it knows only what processes report.'
  const isUnread = (kind: WorkKind): boolean => results[kind] === undefined || stale.includes(kind)
  if (kinds.length === 0 || kinds.some(isUnread)) return 'Reading the store …'
  if (rules?.error !== undefined) return `The dynamic rules cannot be read: ${rules.error}`
  if (rules !== undefined && rules.output === undefined) return 'Reading the store …'
  const cut = checkedKinds.find((kind) => results[kind]?.output?.names.some(isCut))
  if (cut !== undefined)
    return `Not all ${kindLabels[cut].title.toLowerCase()} have been checked, so more may need attention.`
  const isCounting = results.schedule?.output?.names.some(({ isPartial }) => isPartial)
  return isCounting ? 'Still checking a large set of schedules …' : undefined
}

function isDuplicate({ work }: Finding, view: ConsoleView): boolean {
  const queue =
    work?.kind === 'message' && selectQueues(view).find(({ name }) => name === work.name)
  return !!queue && (work?.status === 'dead' ? queue.dead > 0 : queue.ages)
}
