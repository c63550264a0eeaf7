/**
 * Derives the problems that need attention from the processes' snapshots. Likely causes come before their effects, such as a
 * paused process before the queue that waits for it.
 */

import type { WorkRef } from '../../work/types.ts'
import { newest, published, unreadable } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { clusterOf } from '../locks/lock-list.ts'
import { counted, rate, spoken, whole } from '../parts/quantity.tsx'
import { byName } from '../parts/rows.tsx'
import { busyPercent, type Process, processesOf } from '../processes/process-list.ts'
import { groupsOf, queuesOf } from '../queues/queue-list.ts'
import { guardsOf } from '../services/guard-list.ts'
import { isIll, reasonOf, servicesOf, titleOf } from '../services/service-list.ts'
import { transactionsOf, unclaimableOf } from '../transactions/transaction-list.ts'
import { brokenOf } from './invariants.ts'

export interface Finding {
  readonly tone: 'bad' | 'warn'
  /** The impact, as a number and its label. */
  readonly hurt: readonly [number: string, of: string]
  readonly title: string
  readonly why: string
  /** What to do about it. */
  readonly remedy?: string
  /** A list of stored work, which takes the place of `at`. */
  readonly work?: WorkRef & { readonly status?: string | undefined }
  /** The page and object to link to. */
  readonly at: readonly [page: string, id?: string]
}

/** A transaction that runs longer is reported, although it may still finish. */
const slowMs = 60_000

/** Returns the most severe findings first. */
export function findingsOf(view: ConsoleView): readonly Finding[] {
  const found = [
    ...invariants(view),
    ...cluster(view),
    ...unread(view),
    ...processesOf(view).flatMap((each) => process(each, view.nowMs)),
    ...services(view),
    ...breakers(view),
    ...alerts(view),
    ...refusedCallers(view),
    ...transactions(view),
    ...queues(view),
    ...groups(view),
  ]
  return [
    ...found.filter(({ tone }) => tone === 'bad'),
    ...found.filter(({ tone }) => tone === 'warn'),
  ]
}

function invariants(view: ConsoleView): readonly Finding[] {
  return brokenOf(view).map(({ title, detail }) => ({
    tone: 'bad',
    hurt: ['1', 'broken promise'],
    title: `“${title}” does not hold`,
    why: detail,
    at: ['overview'],
  }))
}

function cluster(view: ConsoleView): readonly Finding[] {
  const found = clusterOf(view)
  if (found === undefined || found.leader !== undefined) return []
  const silent = found.members.filter(({ role }) => role === 'silent').map(({ id }) => id)
  const why =
    found.spare < 0
      ? `${silent.join(' and ')} do not answer, and the others are no majority.`
      : 'The members elect a new one; that takes some seconds at most.'
  return [
    {
      tone: found.spare < 0 ? 'bad' : 'warn',
      hurt: ['0', 'leaders'],
      title: 'The cluster has no leader: locks are refused',
      why,
      at: ['locks'],
    },
  ]
}

/** Returns a single finding, because an engine failure affects many processes and queues at once. */
function unread(view: ConsoleView): readonly Finding[] {
  const all = unreadable(view).sort(
    (one, other) => byName(one.section, other.section) || byName(one.instance, other.instance),
  )
  const [first] = all
  if (first === undefined) return []
  const count = new Set(all.map(({ section }) => section)).size
  const others = count > 1 ? ` and ${whole(count - 1)} more` : ''
  return [
    {
      tone: 'bad',
      hurt: [whole(count), 'unknown'],
      title: `${first.section}${others} cannot be read`,
      why: `What cannot be read is missing from these pages. Look at its engine. ${first.instance} says: ${first.error}`,
      at: ['settings'],
    },
  ]
}

function process(each: Process, nowMs: number): readonly Finding[] {
  const { instance, shown, lastExit = 'unknown', restarts, answeredAtMs, usage } = each
  const finding = (tone: Finding['tone'], title: string, why: string): Finding[] => [
    { tone, hurt: ['1', 'process'], title, why, at: ['processes', instance] },
  ]
  const silent = answeredAtMs === undefined ? '' : ` for ${spoken(nowMs - answeredAtMs)}`
  if (shown === 'quarantined') {
    const why = `Its last end was “${lastExit}”, after ${counted(restarts, 'restart')}. It rests, then tries again.`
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
    const why = `${each.failure}. Processes on different machines need inspectable(node, { secret }).`
    return finding('warn', `${instance} cannot be reached`, why)
  }
  if (shown === 'overloaded') {
    const busy = Math.round(usage?.loopBusyPercent ?? busyPercent)
    const why = `Its event loop is busy for ${busy} % of the time, so its callers wait.`
    return finding('warn', `${instance} is overloaded`, why)
  }
  return []
}

function services(view: ConsoleView): readonly Finding[] {
  const all = servicesOf(view)
  return all.filter(isIll).map((each) => {
    const waiting = all
      .filter(({ waitsFor }) => waitsFor === each.service)
      .map(({ service }) => service)
    return {
      tone: 'warn',
      hurt: [rate(each.perSecond).join(''), 'calls'],
      title: titleOf(each),
      why: reasonOf(each) + (waiting.length > 0 ? ` Waiting for it: ${waiting.join(', ')}.` : ''),
      at: ['services', each.service],
    }
  })
}

function breakers(view: ConsoleView): readonly Finding[] {
  return guardsOf(view)
    .filter(({ openAt }) => openAt.length > 0)
    .map(({ name, openAt }) => ({
      tone: 'warn',
      hurt: [whole(openAt.length), 'open'],
      title: `The breaker of ${name} is open`,
      why: `Calls are refused at ${openAt.join(', ')} until probe calls succeed.`,
      at: ['services'],
    }))
}

function alerts(view: ConsoleView): readonly Finding[] {
  type Alert = Record<'name' | 'state', string> &
    Partial<Record<'value' | 'above' | 'sinceMs', number>>
  const raised = published<Alert>(view, 'alerts/').filter(({ part }) => part.state === 'raised')
  return newest(raised).map(({ instance, part: { name, value, above, sinceMs = view.nowMs } }) => ({
    tone: 'bad',
    hurt: [value?.toLocaleString('en') ?? '?', `limit ${above?.toLocaleString('en')}`],
    title: `The alert ${name} is raised`,
    why: `${instance} raised it ${spoken(view.nowMs - sinceMs)} ago.`,
    at: ['processes', instance],
  }))
}

function groups(view: ConsoleView): readonly Finding[] {
  return groupsOf(view)
    .filter(({ ages }) => ages)
    .map(({ group, waiting, oldestMs }) => ({
      tone: 'warn',
      hurt: [whole(waiting), 'unread'],
      title: `The group ${group} is behind`,
      why: `Its oldest unread message waits ${spoken(oldestMs)}.`,
      at: ['queues'],
    }))
}

function refusedCallers(view: ConsoleView): readonly Finding[] {
  type Alert = Record<'caller' | 'service' | 'procedure', string> & { readonly atMs: number }
  return published<readonly Alert[]>(view, 'refused-callers').flatMap(({ instance, part }) =>
    part.map(({ caller, service, procedure, atMs }) => ({
      tone: 'bad',
      hurt: ['10', 'refusals'],
      title: `${caller} is refused again and again`,
      why: `${instance} refused it ten times within a minute, ${spoken(view.nowMs - atMs)} ago at ${service}/${procedure}.`,
      at: ['processes', instance],
    })),
  )
}

function transactions(view: ConsoleView): readonly Finding[] {
  const all = transactionsOf(view)
  const stuck = all.filter(({ group }) => group === 'stuck')
  const slow = all.filter(({ group, startedAtMs = view.nowMs }) => {
    return group === 'open' && view.nowMs - startedAtMs > slowMs
  })
  const found: Finding[] = []
  const [first] = stuck
  if (first !== undefined) {
    const { step = 'a step', reason = '', sinceMs = view.nowMs } = first.parked ?? {}
    found.push({
      tone: 'bad',
      hurt: [whole(stuck.length), 'stuck'],
      title: stuck.length === 1 ? `${first.id} is stuck` : `${stuck.length} transactions are stuck`,
      why: `${first.id} waits at ${step} for ${spoken(view.nowMs - sinceMs)}: ${reason}`,
      at: stuck.length === 1 ? ['transactions', first.key] : ['transactions'],
    })
  }
  const [oldest] = slow
  if (oldest !== undefined) {
    found.push({
      tone: 'warn',
      hurt: [whole(slow.length), 'slow'],
      title: `${counted(slow.length, 'transaction')} under way for longer than a minute`,
      why: `The oldest, ${oldest.id}, began ${spoken(view.nowMs - (oldest.startedAtMs ?? 0))} ago.`,
      at: ['transactions', oldest.key],
    })
  }
  for (const [definition, waiting] of unclaimableOf(view)) {
    found.push({
      tone: 'warn',
      hurt: [whole(waiting), 'waiting'],
      title: `A process does not know ${definition}`,
      why: `It passed over ${counted(waiting, 'transaction')} that were due. Do all releases have that definition?`,
      at: ['transactions'],
    })
  }
  return found
}

function queues(view: ConsoleView): readonly Finding[] {
  return queuesOf(view).flatMap(({ name, ages, oldestMs, ready, dead, consumers }) => {
    const found: Finding[] = []
    if (ages) {
      const paused = consumers.some(({ isPaused }) => isPaused)
        ? ' An operator has paused a consumer.'
        : ''
      const nobody = consumers.length === 0 ? ' No process consumes it.' : paused
      found.push({
        tone: 'warn',
        hurt: [whole(ready), 'waiting'],
        title: `The oldest message of ${name} waits ${spoken(oldestMs)}`,
        why: `${counted(ready, 'message')} wait for a consumer.${nobody}`,
        at: ['queues', name],
      })
    }
    if (dead > 0) {
      found.push({
        tone: 'warn',
        hurt: [whole(dead), 'dead'],
        title: `${counted(dead, 'dead letter')} in ${name}`,
        why: 'Their attempts are used up, or a consumer refused them. They are not retried.',
        at: ['queues', name],
      })
    }
    return found
  })
}
