/**
 * Findings from the store, each with its remedy. They need no running process.
 *
 * Each `check…` function is one rule: it takes the counts and health of one name, and returns its findings or none. `hurt` is
 * the large number beside a finding, with its caption.
 */

import { type Outcomes, recentMs, type WorkHealth } from '../../work/health/types.ts'
import type { KindNames } from '../../work/stored-work.ts'
import type { WorkKind, WorkName } from '../../work/types.ts'
import { formatCount, formatDuration, pluralize } from '../parts/quantity.tsx'
import { kinds } from '../work/kinds.ts'
import type { Finding } from './finding.ts'

/** What is known of each kind. An answer can have both an error and the last output. */
export type StoreResults = Partial<
  Record<WorkKind, { readonly output?: KindNames; readonly error?: string }>
>

/** A restart may take this long. */
const unservedMs = 15_000
const oldMs = 60_000
const growth = { spanMinMs: 30_000, factor: 1.25, countMin: 20, oldestMinMs: 10_000 } as const
/** A live worker takes over an expired lease within this time. */
const takeoverMs = 5_000
/** Busy workers also have free slots, between two jobs. */
const busyShare = 0.75
const rising = { countMin: 5, share: 0.1, factor: 2, alwaysShare: 0.5 } as const
/** Where work that waits for a worker is listed. A run has the status `running` from its start. */
const readyStatuses = ['waiting', 'running', 'compensating', 'delayed']
const recently = `in the last ${recentMs / 60_000} minutes`

/** Causes come first, and then larger numbers. */
export function storeFindings(results: StoreResults): Finding[] {
  const all = Object.values(results).flatMap(({ output }) => output ?? [])
  const info = all.flatMap(({ kind, statuses, names }) =>
    names.map((entry) => ({ ...entry, kind, statuses })),
  )
  const rules = [
    checkStranded,
    checkBacklog,
    checkIdlePause,
    checkExpired,
    checkFailures,
    checkLateMessages,
    checkStatuses,
    checkExamples,
    checkUnretained,
  ]
  const sizeOf = ({ hurt }: Finding): number => Number(hurt[0].replace(/\D/g, ''))
  return [
    ...checkReadErrors(results),
    ...rules.flatMap((rule) => info.flatMap(rule).sort((a, b) => sizeOf(b) - sizeOf(a))),
  ]
}

type NameInfo = WorkName & Pick<KindNames, 'kind' | 'statuses'>

/** Why the work of one name does not start, for its own pages. They show a pause by themselves. */
export function findObstacles(result: KindNames | undefined, name: string): Finding[] {
  const entry = result?.names.find((item) => item.name === name)
  if (result === undefined || entry === undefined || entry.isPaused) return []
  const info = { ...entry, kind: result.kind, statuses: result.statuses }
  return [...checkStranded(info), ...checkBacklog(info)]
}

const many = (count: number, kind: WorkKind, adjective = ''): string =>
  pluralize(
    count,
    `${adjective} ${kinds[kind].one}`.trim(),
    `${adjective} ${kinds[kind].many}`.trim(),
  )

function linkTo({ kind, name }: NameInfo, status?: string): Pick<Finding, 'at' | 'work'> {
  return { at: [kinds[kind].page], work: { kind, name, status } }
}

function checkReadErrors(results: StoreResults): Finding[] {
  const failed = Object.entries(results).filter(([, { error }]) => error !== undefined)
  const [kind, result] = failed[0] ?? []
  if (kind === undefined) return []
  const titles = failed.map(([item]) => kinds[item as WorkKind].title.toLowerCase())
  return [
    {
      tone: 'bad',
      hurt: ['?', 'unknown'],
      title: 'The store cannot be read',
      why: `What is shown of ${titles.join(', ')} is old or missing: ${result?.error}`,
      remedy: 'Check the engine, and the console’s connection to it.',
      at: [kinds[kind as WorkKind].page],
    },
  ]
}

function checkStranded({ kind, name, health }: NameInfo): Finding[] {
  if (health?.stranded === undefined) return []
  const { id, version } = health.stranded
  const { one, many, page } = kinds[kind]
  const problem: Pick<Finding, 'hurt' | 'title' | 'remedy'> =
    version === undefined
      ? {
          hurt: ['?', 'unreadable'],
          title: `A worker of ${name} cannot read its ${many}`,
          remedy: 'Give all workers the same secrets and release. Their log has the reason.',
        }
      : {
          hurt: [`v${version}`, 'missing'],
          title: `No worker of ${name} has version ${version}`,
          remedy: `Deploy a worker with version ${version}, or cancel these ${many}.`,
        }
  return [
    {
      ...problem,
      tone: 'bad',
      why: `The ${one} ${id} is put back without being run, and there may be more.`,
      at: [page],
      work: { kind, name, id },
    },
  ]
}

/** Whether more workers would start nothing more. */
function isLimited({ limits, workers, leased = 0 }: WorkHealth): boolean {
  if (limits === undefined || workers === undefined) return false
  const { permits = Number.POSITIVE_INFINITY, hasOthers } = limits
  // If slots are free although work is ready, one of the other limits holds it back.
  const hasFreeSlots = leased < busyShare * workers.concurrency
  return permits <= workers.concurrency || (hasOthers && hasFreeSlots)
}

/** At most one finding: the reason why ready work waits. */
function checkBacklog(info: NameInfo): Finding[] {
  const { kind, name, isPaused, health, counts } = info
  if (health === undefined || health.ready === 0) return []
  const { ready, oldestMs, workers } = health
  const backlog = `${many(ready, kind)} ${ready === 1 ? 'is' : 'are'} ready, and the oldest has waited ${formatDuration(oldestMs)}.`
  const finding = (tone: Finding['tone'], title: string, remedy: string, more = ''): Finding[] => [
    {
      tone,
      title,
      remedy,
      why: `${backlog}${more}`,
      hurt: [formatCount(ready), 'ready'],
      ...linkTo(
        info,
        readyStatuses.find((status) => counts[status]),
      ),
    },
  ]
  if (info.pausedUntilMs !== undefined)
    return finding('warn', `${name} is paused`, 'The pause ends by itself. Its page says when.')
  if (isPaused) return finding('warn', `${name} is paused`, 'Resume it on its page.')
  if (workers?.concurrency === 0) {
    if (oldestMs < unservedMs) return []
    if (workers.count > 0)
      return finding(
        'warn',
        `The workers of ${name} have a concurrency of 0`,
        'Raise it with resize(), or start another worker.',
      )
    const start = kind === 'job' ? 'calls consume() for this job' : 'defines this workflow'
    return finding(
      'bad',
      `${name} has no worker`,
      `Start a process that ${start}, on this store and namespace.`,
    )
  }
  const before = findGrowthStart(health)
  if (before === undefined && oldestMs < oldMs) return []
  const { leased, limits } = health
  const more = [
    before && ` There were ${formatCount(before.ready)}, ${formatDuration(before.agoMs)} ago.`,
    leased !== undefined &&
      workers?.concurrency &&
      ` Worker slots in use: ${formatCount(leased)} of ${formatCount(workers.concurrency)}.`,
  ]
    .filter(Boolean)
    .join('')
  if (health.quotas !== undefined) {
    const remedy = `More workers will not help. Raise or reset the limiter (${health.quotas.join(', ')}), or check that its engine is available.`
    return finding('warn', `${name} is held back by a quota`, remedy, more)
  }
  if (isLimited(health)) {
    const remedy = `More workers will not help. Raise the limit (${limits?.text}), or look for ${kinds[kind].many} that run too long.`
    return finding('warn', `${name} is held back by a limit`, remedy, more)
  }
  const title = before ? `The backlog of ${name} is growing` : `${name} has an old backlog`
  const remedy = `Add workers or raise their concurrency, or look for ${kinds[kind].many} that run too long.`
  return finding('warn', title, remedy, more)
}

/** A pause with a backlog is reported with that. */
function checkIdlePause(info: NameInfo): Finding[] {
  const { kind, name, isPaused, pausedUntilMs } = info
  if (!isPaused || !['job', 'workflow', 'message'].includes(kind)) return []
  if (checkBacklog(info).length + checkLateMessages(info).length > 0) return []
  return [
    {
      tone: 'warn',
      hurt: ['1', 'paused'],
      title: `${name} is paused`,
      why: `Its ${kinds[kind].many} wait until the pause ends.`,
      remedy:
        pausedUntilMs === undefined ? 'Resume it on its page.' : 'Its page says when that is.',
      ...linkTo(info),
    },
  ]
}

/** The backlog must have grown in both halves of the window, so a draining burst does not count. */
function findGrowthStart({ backlog, ready, oldestMs }: WorkHealth) {
  const first = backlog[0]
  const middle = backlog[Math.floor(backlog.length / 2)]
  if (first === undefined || middle === undefined) return undefined
  const isSteady = first.ready < middle.ready && middle.ready < ready
  const isLarge = ready >= Math.max(growth.factor * first.ready, first.ready + growth.countMin)
  const isLong = first.agoMs >= growth.spanMinMs && oldestMs >= growth.oldestMinMs
  return isSteady && isLarge && isLong ? first : undefined
}

function checkExpired(info: NameInfo): Finding[] {
  const { kind, name, health } = info
  if (health === undefined || health.expired === 0 || health.oldestMs < takeoverMs) return []
  return [
    {
      tone: 'warn',
      hurt: [formatCount(health.expired), 'expired'],
      title: `${pluralize(health.expired, 'expired lease')} in ${name}`,
      why: `A worker crashed, is blocked or has lost its connection, and no other has taken over its ${kinds[kind].many}.`,
      remedy: 'Start a worker, and read the log of the one that stopped.',
      ...linkTo(info, 'running'),
    },
  ]
}

/** Whether all that failed lately was retried or discarded. Failures are retained, so each would be listed otherwise. */
function areFailuresResolved({ health, counts }: NameInfo): boolean {
  if (health === undefined || health.recent.failed === 0 || health.forgetsFailures) return false
  return !counts.failed && !counts.delayed
}

function checkFailures(info: NameInfo): Finding[] {
  const { kind, name, health, counts } = info
  if (health === undefined) return []
  // Attempts show an outage before the first job has used up its own. Those of a run are attempts of steps.
  const failedOf = (of: Outcomes) => (kind === 'job' ? of.failedAttempts : of.failed)
  const totalOf = (of: Outcomes) => failedOf(of) + of.completed
  const shareOf = (of: Outcomes) => failedOf(of) / Math.max(1, totalOf(of))
  const { recent, earlier } = health
  if (areFailuresResolved(info)) return []
  const share = shareOf(recent)
  const before = shareOf(earlier)
  const isRising = share >= Math.max(rising.share, rising.factor * before)
  const isSevere = share >= rising.alwaysShare
  if (failedOf(recent) < rising.countMin) return []
  if (!isRising && !isSevere) return []
  const percent = (of: number): string => `${Math.round(100 * of)} %`
  const isKnown = totalOf(earlier) > 0
  const comparison = isKnown ? `, and ${percent(before)} in the hour before` : ''
  const statusWithErrors = ['failed', 'delayed'].find((status) => counts[status])
  const noun = kind === 'job' ? 'attempts' : 'runs'
  return [
    {
      tone: isSevere ? 'bad' : 'warn',
      hurt: [percent(share), 'fail'],
      title:
        isRising && isKnown ? `Failures of ${name} are rising` : `Many ${noun} of ${name} fail`,
      why: `${formatCount(failedOf(recent))} of ${formatCount(totalOf(recent))} ${noun} failed ${recently}${comparison}.`,
      remedy: 'Read the latest errors, and check the last deploy. Pause the name to save attempts.',
      ...linkTo(info, statusWithErrors),
    },
  ]
}

function checkLateMessages(info: NameInfo): Finding[] {
  const { kind, name, isPaused, counts, facts } = info
  const oldestMs = facts?.find(({ label }) => label === 'Oldest')?.durationMs ?? 0
  if (kind !== 'message' || oldestMs < oldMs) return []
  return [
    {
      tone: 'warn',
      hurt: [formatCount(counts.waiting ?? 0), 'waiting'],
      title: `The oldest message of ${name} waits ${formatDuration(oldestMs)}`,
      why: isPaused ? 'The queue is paused.' : 'Its consumers are missing or too slow.',
      remedy: isPaused ? 'Resume it on its page.' : 'Start a consumer, or raise its concurrency.',
      ...linkTo(info, 'waiting'),
    },
  ]
}

type Advice = readonly [tone: Finding['tone'], why: string, remedy: string]

const notRetried: Advice = [
  'warn',
  'No further attempt is made.',
  'Fix the cause, then retry or discard.',
]
const adviceByStatus: Readonly<Record<string, Advice>> = {
  parked: [
    'bad',
    'Parked work does not continue until its cause is fixed.',
    'Read the reason and fix it, then retry.',
  ],
  late: [
    'bad',
    'A due time passed over a minute ago without a run.',
    'Start a process that defines the schedule, or check why its previous run has not ended.',
  ],
  failing: ['bad', 'The latest run failed.', 'Read the error and fix it, then use Run now.'],
  stuck: ['bad', 'No relay has sent them in time.', 'Start the relay, or read its log.'],
}

function checkStatuses(info: NameInfo): Finding[] {
  const { kind, name, counts, isPartial, statuses, examples } = info
  return statuses.flatMap(({ status, tone: statusTone }): Finding[] => {
    const count = counts[status] ?? 0
    if (statusTone !== 'bad' || count === 0) return []
    if (examples?.some((entry) => entry.status === status)) return []
    const [tone, why, remedy] = adviceByStatus[status] ?? notRetried
    const word = status.replaceAll('-', ' ')
    return [
      {
        tone,
        why,
        ...linkTo(info, status),
        remedy:
          kind === 'workflow' && status === 'failed'
            ? 'Fix the cause, then run again or discard.'
            : remedy,
        hurt: [`${formatCount(count)}${isPartial ? '+' : ''}`, word],
        title: `${many(count, kind, word)} in ${name}`,
      },
    ]
  })
}

const adviceByExample: Readonly<Record<string, Advice>> = {
  parked: adviceByStatus.parked as Advice,
  abandoned: [
    'bad',
    'It is due, and no process has worked on it for over a minute.',
    'Start a process that defines it in its version, or raise its concurrency.',
  ],
  failing: [
    'bad',
    'It has attempts left.',
    'Fix the cause of the error. It then continues by itself.',
  ],
  old: [
    'warn',
    'It began over a minute ago.',
    'Look for a slow step, or for transactions that wait for a slot.',
  ],
  orphaned: [
    'bad',
    'Its second phase has not come, so it holds its reservation or locks.',
    'Resolve the transaction at its coordinator. The page of the branch says how to end it without one.',
  ],
}

/** These findings name the oldest entry. */
function checkExamples(info: NameInfo): Finding[] {
  const { kind, name, counts, isPartial, examples = [] } = info
  return examples.map(({ id, status, summary, attempts, error }): Finding => {
    const [tone, why, remedy] = adviceByExample[status] ?? notRetried
    const count = counts[status] ?? 1
    const facts = [summary, attempts && pluralize(attempts, 'attempt')].filter(Boolean).join(', ')
    const subject = `${count === 1 ? '' : 'The oldest is '}${id}${facts && ` (${facts})`}`
    const cause = error ? `: ${error.replace(/\.$/, '')}` : ''
    return {
      tone,
      remedy,
      hurt: [`${formatCount(count)}${isPartial ? '+' : ''}`, status],
      title: `${many(count, kind, status)} in ${name}`,
      why: `${subject}${cause}. ${why}`,
      at: [kinds[kind].page],
      work: count === 1 ? { kind, name, id } : { kind, name, status },
    }
  })
}

/** With a short retention, only the history knows of failures. */
function checkUnretained(info: NameInfo): Finding[] {
  const { kind, name, health, counts } = info
  const failed = health?.recent.failed ?? 0
  if (failed === 0 || !health?.forgetsFailures) return []
  if (counts.failed || checkFailures(info).length > 0) return []
  return [
    {
      tone: 'warn',
      hurt: [formatCount(failed), 'failed'],
      title: `${many(failed, kind)} of ${name} failed ${recently}`,
      why: 'None is listed as failed now, and failures are retained for less time than that.',
      remedy: 'To keep failures and their errors, raise retainFailedMs.',
      ...linkTo(info),
    },
  ]
}
