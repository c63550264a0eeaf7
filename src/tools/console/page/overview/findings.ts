/**
 * Derives the problems that need attention from the processes' snapshots. Likely causes come before their effects, such as a
 * paused process before the queue that waits for it.
 */

import type { RuleTarget } from '../../../../features/rules/types.ts'
import { visibleText } from '../../work/visible-text.ts'
import { isFailing, selectCaches } from '../caches/cache-list.ts'
import { latestBySection, listReadErrors, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { selectCluster } from '../locks/lock-list.ts'
import { formatCount, formatDuration, pluralize, rateParts, timeParts } from '../parts/quantity.tsx'
import { byName } from '../parts/rows.tsx'
import { busyPercent, type Process, selectProcesses } from '../processes/process-list.ts'
import { selectGroups, selectQueues } from '../queues/queue-list.ts'
import { selectIndexes, selectProjections } from '../read-models/read-model-list.ts'
import { listOverrides } from '../rules/rule-list.ts'
import { selectGuards, withOverrides } from '../services/guard-list.ts'
import { describeProblem, isUnhealthy, selectServices, titleOf } from '../services/service-list.ts'
import { selectOrphans, selectUnclaimable } from '../transactions/reported.ts'
import type { Finding } from './finding.ts'
import { interventionFindings } from './intervention-findings.ts'
import { selectViolations } from './invariants.ts'
import { upkeepFindings } from './upkeep-findings.ts'

/** Returns the most severe findings first. */
export function collectFindings(
  view: ConsoleView,
  rules: readonly RuleTarget[] = [],
): readonly Finding[] {
  const findings = [
    ...checkInvariants(view),
    ...checkCluster(view),
    ...checkReadErrors(view),
    ...selectProcesses(view).flatMap((item) => checkProcess(item, view.nowMs)),
    ...interventionFindings(view, rules),
    ...checkServices(view),
    ...checkBreakers(view, rules),
    ...checkCaches(view),
    ...checkAlerts(view),
    ...checkRefusals(view),
    ...checkTransactions(view),
    ...checkQueues(view),
    ...checkGroups(view),
    ...checkProjections(view),
    ...checkIndexes(view),
    ...upkeepFindings(view),
  ]
  return [
    ...findings.filter(({ tone }) => tone === 'bad'),
    ...findings.filter(({ tone }) => tone === 'warn'),
  ]
}

function checkInvariants(view: ConsoleView): readonly Finding[] {
  return selectViolations(view).map(({ title, detail }) => ({
    tone: 'bad',
    hurt: ['1', 'broken promise'],
    title: `“${title}” does not hold`,
    why: detail,
    at: ['overview'],
  }))
}

function checkCluster(view: ConsoleView): readonly Finding[] {
  const status = selectCluster(view)
  if (status === undefined || status.leader !== undefined) return []
  const silent = status.members.filter(({ role }) => role === 'silent').map(({ id }) => id)
  const why =
    status.spare < 0
      ? `${silent.join(' and ')} do not answer, and the others are no majority.`
      : 'The members elect a new one; that takes some seconds at most.'
  return [
    {
      tone: status.spare < 0 ? 'bad' : 'warn',
      hurt: ['0', 'leaders'],
      title: 'The cluster has no leader: locks are refused',
      why,
      at: ['locks'],
    },
  ]
}

/** Returns a single finding, because an engine failure affects many processes and queues at once. */
function checkReadErrors(view: ConsoleView): readonly Finding[] {
  const all = listReadErrors(view).sort(
    (a, b) => byName(a.section, b.section) || byName(a.instance, b.instance),
  )
  const [first] = all
  if (first === undefined) return []
  const count = new Set(all.map(({ section }) => section)).size
  const others = count > 1 ? ` and ${formatCount(count - 1)} more` : ''
  return [
    {
      tone: 'bad',
      hurt: [formatCount(count), 'unknown'],
      title: `${first.section}${others} cannot be read`,
      why: `What cannot be read is missing from these pages. Look at its engine. ${first.instance} says: ${first.error}`,
      at: ['settings'],
    },
  ]
}

function checkProcess(item: Process, nowMs: number): readonly Finding[] {
  const { instance, shown, lastExit = 'unknown', restarts, answeredAtMs, usage } = item
  const finding = (tone: Finding['tone'], title: string, why: string): Finding[] => [
    { tone, hurt: ['1', 'process'], title, why, at: ['processes', instance] },
  ]
  const silent = answeredAtMs === undefined ? '' : ` for ${formatDuration(nowMs - answeredAtMs)}`
  if (shown === 'quarantined') {
    const why = `Its last end was “${lastExit}”, after ${pluralize(restarts, 'restart')}. It rests, then tries again.`
    return finding('bad', `${instance} dies again and again`, why)
  }
  if (shown === 'paused') {
    return finding(
      'warn',
      `${instance} is paused`,
      `An operator paused it; it has not answered${silent}. Its callers wait until it is resumed.`,
    )
  }
  if (shown === 'silent') {
    return finding('warn', `${instance} does not answer`, `It runs, and has said nothing${silent}.`)
  }
  if (shown === 'gone') {
    return finding(
      'warn',
      `${instance} is gone`,
      'It did not stop in order, and its registration has expired.',
    )
  }
  if (shown === 'unreachable') {
    const why = `${item.failure}. Processes on different machines need inspectable(node, { secret }).`
    return finding('warn', `${instance} cannot be reached`, why)
  }
  if (shown === 'overloaded') {
    const busy = Math.round(usage?.loopBusyPercent ?? busyPercent)
    const why = `Its event loop is busy for ${busy} % of the time, so its callers wait.`
    return finding('warn', `${instance} is overloaded`, why)
  }
  return []
}

function checkServices(view: ConsoleView): readonly Finding[] {
  const all = selectServices(view)
  return all.filter(isUnhealthy).map((item) => {
    const waiting = all
      .filter(({ waitsFor }) => waitsFor === item.service)
      .map(({ service }) => service)
    return {
      tone: 'warn',
      hurt: [rateParts(item.perSecond).join(''), 'calls'],
      title: titleOf(item),
      why:
        describeProblem(item) +
        (waiting.length > 0 ? ` Waiting for it: ${waiting.join(', ')}.` : ''),
      at: ['services', item.service],
    }
  })
}

function checkBreakers(view: ConsoleView, rules: readonly RuleTarget[]): readonly Finding[] {
  return withOverrides(selectGuards(view), listOverrides(rules))
    .filter(({ openAt, forced }) => openAt.length > 0 && forced === undefined)
    .map(({ name, openAt }) => ({
      tone: 'warn',
      hurt: [formatCount(openAt.length), 'open'],
      title: `The breaker of ${name} is open`,
      why: `Calls are refused at ${openAt.join(', ')} until probe calls succeed.`,
      at: ['services'],
    }))
}

function checkCaches(view: ConsoleView): readonly Finding[] {
  return selectCaches(view).flatMap(({ name, servers }): Finding[] => {
    const failing = servers.filter(isFailing).length
    if (failing === 0) return []
    return [
      {
        tone: 'warn',
        hurt: [formatCount(failing), 'failing'],
        title: `The cache ${name} cannot use ${servers.length === 1 ? 'its server' : `${failing} of its ${servers.length} servers`}`,
        why: 'Reads bypass a failing server, so more of them reach the source.',
        at: ['caches', name],
      },
    ]
  })
}

function checkAlerts(view: ConsoleView): readonly Finding[] {
  type Alert = Record<'name' | 'state', string> &
    Partial<Record<'value' | 'above' | 'sinceMs', number>>
  const raised = readSections<Alert>(view, 'alerts/').filter(({ part }) => part.state === 'raised')
  return latestBySection(raised).map(
    ({ instance, part: { name, value, above, sinceMs = view.nowMs } }) => ({
      tone: 'bad',
      hurt: [value?.toLocaleString('en') ?? '?', `limit ${above?.toLocaleString('en')}`],
      title: `The alert ${name} is raised`,
      why: `${instance} raised it ${formatDuration(view.nowMs - sinceMs)} ago.`,
      at: ['processes', instance],
    }),
  )
}

function checkGroups(view: ConsoleView): readonly Finding[] {
  return selectGroups(view)
    .filter(({ ages }) => ages)
    .map(({ group, waiting, oldestMs }) => ({
      tone: 'warn',
      hurt: [formatCount(waiting), 'unread'],
      title: `The group ${group} is behind`,
      why: `Its oldest unread message waits ${formatDuration(oldestMs)}.`,
      at: ['queues'],
    }))
}

function checkRefusals(view: ConsoleView): readonly Finding[] {
  type Alert = Record<'caller' | 'service' | 'procedure', string> & { readonly atMs: number }
  return readSections<readonly Alert[]>(view, 'refused-callers').flatMap(({ instance, part }) =>
    part.map(({ caller, service, procedure, atMs }) => ({
      tone: 'bad',
      hurt: ['10', 'refusals'],
      title: `${caller} is refused again and again`,
      why: `${instance} refused it ten times within a minute, ${formatDuration(view.nowMs - atMs)} ago at ${service}/${procedure}.`,
      at: ['processes', instance],
    })),
  )
}

function checkTransactions(view: ConsoleView): readonly Finding[] {
  const findings: Finding[] = []
  const orphans = selectOrphans(view)
  if (orphans[0] !== undefined) {
    findings.push({
      tone: 'bad',
      hurt: [formatCount(orphans.length), 'prepared'],
      title: 'Prepared branches have no record',
      why: `The oldest has held its locks for ${formatDuration(view.nowMs - orphans[0].startedAtMs)}.`,
      at: ['transactions'],
    })
  }
  for (const [definition, waiting] of selectUnclaimable(view)) {
    findings.push({
      tone: 'warn',
      hurt: [formatCount(waiting), 'waiting'],
      title: `A process does not know ${definition}`,
      why: `It passed over ${pluralize(waiting, 'transaction')} that were due. Do all releases have that definition?`,
      at: ['transactions'],
    })
  }
  return findings
}

function checkQueues(view: ConsoleView): readonly Finding[] {
  return selectQueues(view).flatMap(({ name, ages, oldestMs, ready, dead, consumers }) => {
    const findings: Finding[] = []
    if (ages) {
      const paused = consumers.some(({ isPaused }) => isPaused)
        ? ' An operator has paused a consumer.'
        : ''
      const consumerNote = consumers.length === 0 ? ' No process consumes it.' : paused
      findings.push({
        tone: 'warn',
        hurt: [formatCount(ready), 'waiting'],
        title: `The oldest message of ${name} waits ${formatDuration(oldestMs)}`,
        why: `${pluralize(ready, 'message')} wait for a consumer.${consumerNote}`,
        at: ['queues', name],
      })
    }
    if (dead > 0) {
      findings.push({
        tone: 'warn',
        hurt: [formatCount(dead), 'dead'],
        title: `${pluralize(dead, 'dead letter')} in ${name}`,
        why: 'Their attempts are used up, or a consumer refused them. They are not retried.',
        at: ['queues', name],
      })
    }
    return findings
  })
}

const lagFinding = (subject: string, lagMs: number): Finding => ({
  tone: 'warn',
  hurt: [timeParts(lagMs).join(' '), 'lag'],
  title: `${subject} is behind`,
  why: `The oldest change that it lacks is ${formatDuration(lagMs)} old.`,
  at: ['read-models'],
})

function checkProjections(view: ConsoleView): readonly Finding[] {
  return selectProjections(view).flatMap(({ name, state, report }): Finding[] => {
    const { lagMs = 0, parkedCount = 0, blocked } = report?.part ?? {}
    if (state === 'behind') return [lagFinding(`The projection ${name}`, lagMs)]
    if (state === 'blocked' && blocked) {
      const { isRebuild, revision, aggregate, key, error } = blocked
      const title = `The ${isRebuild ? 'rebuild of the ' : ''}projection ${name} is blocked`
      const why = `Revision ${revision} of ${aggregate} ${visibleText(key)} fails: ${error}`
      return [{ tone: 'bad', hurt: ['1', 'blocked'], title, why, at: ['read-models'] }]
    }
    if (state !== 'keys parked') return []
    const title = `${pluralize(parkedCount, 'parked key')} in the projection ${name}`
    const why = 'The read model lacks the later events of a parked key. Other keys go on.'
    return [
      { tone: 'warn', hurt: [formatCount(parkedCount), 'parked'], title, why, at: ['read-models'] },
    ]
  })
}

function checkIndexes(view: ConsoleView): readonly Finding[] {
  return selectIndexes(view).flatMap(({ name, state, report }): Finding[] => {
    const { lagMs = 0, failedRows = 0 } = report?.part.source ?? {}
    if (state === 'behind') return [lagFinding(`The search index ${name}`, lagMs)]
    if (state !== 'rows failed') return []
    const title = `The search index ${name} cannot load ${pluralize(failedRows, 'row')}`
    const why = 'The documents may be outdated until a retry succeeds.'
    return [
      { tone: 'warn', hurt: [formatCount(failedRows), 'failed'], title, why, at: ['read-models'] },
    ]
  })
}
