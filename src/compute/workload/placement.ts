/**
 * Placement is a pure function from the definitions, the reports and the last plan to the next plan. It serves workloads by
 * priority, spreads their replicas over the agents, and replaces outdated replicas one at a time. Until a new revision has
 * proven stable, the previous one replaces lost replicas. It never moves a replica just to balance the load.
 */
import {
  copiesOn,
  fits,
  type Host,
  hostOf,
  lowest,
  obstacle,
  occupy,
  type Placed,
  plus,
  usedShare,
  victimsOn,
  whyNowhere,
} from './capacity.ts'
import {
  type AgedReport,
  type Assignment,
  copiesById,
  type Definition,
  type Plan,
} from './records.ts'
import { type UpdateProgress, updateProgress } from './rolling-update.ts'
import { limits } from './specification.ts'

export interface PlacementInput {
  readonly plan: Plan
  readonly definitions: readonly Definition[]
  /** Read after the plan, so that a term which is missing here has ended. */
  readonly reports: readonly Pick<AgedReport, 'value' | 'isStale'>[]
  newId(): string
}

export interface Change {
  readonly event: 'copyPlaced' | 'copyRetired' | 'copyLost'
  readonly copy: Assignment
  readonly reason?: string
}

interface Updating extends UpdateProgress {
  /** The previous revision, if some agent can run it. */
  readonly fallback: Definition | undefined
}

/** A replica that uses less than this many cores counts as idle. */
const idleCpu = 0.05

interface Round {
  readonly hosts: ReadonlyMap<string, Host>
  readonly copies: Placed[]
  readonly changes: Change[]
  failed: Plan['failed']
  /** By workload. */
  readonly updates: Map<string, Updating>
  newId(): string
}

export function nextPlan(input: PlacementInput): { plan: Plan; changes: readonly Change[] } {
  const round = survivors(input)
  const definitions = input.definitions.toSorted(
    (one, other) => other.specification.priority - one.specification.priority,
  )
  for (const definition of definitions) judgeUpdate(round, input.plan, definition)
  // Scale down first, so that no replica is preempted for capacity that is about to be freed.
  for (const definition of definitions) shrink(round, definition)
  const waiting = definitions.flatMap((definition) => {
    const reasons = [grow(round, definition), fallBack(round, definition)]
    const reason = reasons.find((one) => one !== undefined)
    return reason === undefined ? [] : [{ workload: definition.name, reason }]
  })
  const updates = definitions.flatMap(({ name, wanted }) => {
    const { update, proven } = round.updates.get(name) ?? {}
    return update && proven && proven.size < Math.max(1, wanted) ? [update] : []
  })
  const kept = Object.entries(input.plan.specifications).filter(([revision]) =>
    updates.some(({ from }) => from === revision),
  )
  const plan = {
    copies: round.copies.map(({ assignment }) => assignment),
    specifications: Object.fromEntries([
      ...round.copies.map((copy) => [copy.assignment.revision, copy.specification] as const),
      ...kept,
    ]),
    waiting,
    failed: round.failed.filter(({ workload }) => waiting.some((one) => one.workload === workload)),
    ...(updates.length > 0 && { updates }),
  }
  return { plan, changes: round.changes }
}

/** Starts with the replicas that may still be running. An agent that returns under a new lease keeps those that it reports. */
function survivors({ plan, reports, definitions, newId }: PlacementInput): Round {
  const hosts = new Map(reports.map(({ value, isStale }) => [value.name, hostOf(value, isStale)]))
  const round: Round = {
    hosts,
    copies: [],
    changes: [],
    failed: plan.failed,
    updates: new Map(),
    newId,
  }
  const reported = copiesById(reports)
  const defined = new Set(definitions.map(({ name }) => name))
  for (const before of plan.copies) {
    const host = hosts.get(before.agent)
    const report = reported.get(before.id)
    const state = report?.state
    const specification = plan.specifications[before.revision]
    if (state === 'stopped' || specification === undefined) continue
    if (host === undefined || (host.report.term !== before.term && state === undefined)) {
      if (!before.isLeaving) round.changes.push({ event: 'copyLost', copy: before })
      continue
    }
    const assignment = { ...before, term: host.report.term }
    const copy = { assignment, specification, report, isReady: state === 'ready' && !host.isStale }
    round.copies.push(copy)
    occupy(host, copy)
    if (host.report.isLeaving) retire(round, copy, 'its agent is stopping')
    if (!defined.has(before.workload)) retire(round, copy, 'its workload was removed')
  }
  return round
}

function judgeUpdate(round: Round, plan: Plan, definition: Definition): void {
  const progress = updateProgress(plan, definition, copiesOf(round, definition).active)
  if (progress === undefined) return
  const { from: revision = '' } = progress.update
  const specification = plan.specifications[revision]
  const canRun = specification && suitableHosts(round, { specification }).length > 0
  const fallback = canRun ? { ...definition, revision, specification } : undefined
  round.updates.set(definition.name, { ...progress, fallback })
}

const suitableHosts = ({ hosts }: Round, { specification }: Pick<Definition, 'specification'>) =>
  [...hosts.values()].filter((host) => obstacle(host, specification) === undefined)

const hostOfCopy = ({ hosts }: Round, copy: Placed) => hosts.get(copy.assignment.agent) as Host

function retire(round: Round, copy: Placed, reason: string): void {
  if (copy.assignment.isLeaving) return
  const host = hostOfCopy(round, copy)
  host.soon = plus(host.soon, copy.specification, 1)
  copy.assignment = { ...copy.assignment, isLeaving: true }
  round.changes.push({ event: 'copyRetired', copy: copy.assignment, reason })
}

function copiesOf(round: Round, { name, revision }: Definition) {
  const all = round.copies.filter(({ assignment }) => assignment.workload === name)
  const active = all.filter(({ assignment }) => !assignment.isLeaving)
  const isFresh = ({ assignment }: Placed) => assignment.revision === revision && !assignment.isWorn
  const fresh = active.filter(isFresh)
  // A quarantined replica stalls a new release, but not the replacement of replicas that are predicted to fail.
  const updating = round.updates.get(name)
  const isRelease =
    updating?.fallback !== undefined ||
    active.some(({ assignment }) => assignment.revision !== revision)
  const isSettled = (copy: Placed) =>
    isRelease ? updating?.proven.has(copy) : copy.isReady || copy.assignment.isQuarantined
  const outdated = active.filter((copy) => !isFresh(copy))
  return { all, active, fresh, outdated, settled: fresh.filter(isSettled).length }
}

/** Retires excess replicas: unready ones first, then those on the fullest agent, then idle ones, then the youngest. */
function shrink(round: Round, definition: Definition): void {
  const { name, wanted } = definition
  const updating = round.updates.get(name)
  // One failing replica is enough to show whether the revision recovers.
  for (const copy of updating?.fallback ? updating.crashed.slice(1) : [])
    retire(round, copy, 'its revision keeps failing')
  const { fresh, outdated, settled } = copiesOf(round, definition)
  function keep(copies: readonly Placed[], count: number, reason: string): void {
    const counts = new Map([...round.hosts.values()].map((host) => [host, copiesOn(host, name)]))
    const left = copies.toReversed()
    while (left.length > Math.max(0, count)) {
      const crowd = (copy: Placed) => counts.get(hostOfCopy(round, copy)) ?? 0
      const copy = lowest(left, (one) => [
        Number(one.isReady),
        Number(one.assignment.revision === updating?.update.from),
        -crowd(one),
        Number((one.report?.cpu ?? 0) >= idleCpu),
      ]) as Placed
      counts.set(hostOfCopy(round, copy), crowd(copy) - 1)
      left.splice(left.indexOf(copy), 1)
      retire(round, copy, reason)
    }
  }
  if (fresh.length > wanted) keep(fresh, wanted, 'fewer copies are wanted')
  if (outdated.length === 0) return
  keep(outdated, wanted - settled, 'it is replaced')
}

/** Places missing replicas, and returns the reason if some must wait. */
function grow(round: Round, definition: Definition): string | undefined {
  const { wanted, specification } = definition
  const { all, active, fresh, outdated, settled } = copiesOf(round, definition)
  // A replacement may exceed the wanted count by one replica.
  const freshMax = isOnTrial(round.updates.get(definition.name)) ? settled + 1 : wanted
  const missing = Math.min(Math.min(wanted, freshMax) - fresh.length, wanted + 1 - active.length)
  if (missing <= 0) return undefined
  const hosts = [...round.hosts.values()]
  const suitable = suitableHosts(round, definition)
  let reason: string | undefined
  for (let added = 0; added < missing; added += 1) {
    if (round.copies.length >= limits.copiesMax)
      return `a namespace has at most ${limits.copiesMax} copies`
    const isFenced = specification.fence && all.length + added >= wanted
    if (!isFenced && place(round, definition, suitable)) continue
    reason = 'another copy has to end first'
    const isExtra = active.length + added >= wanted
    if (!isExtra && reserve(round, definition, suitable)) continue
    const old = isExtra ? replaceable(round, definition, suitable, outdated) : undefined
    if (old === undefined) return whyNowhere(hosts, specification)
    // No extra replica can start, so retire an old one first, once all earlier steps have succeeded.
    if (added === 0 && all.length === active.length && settled === fresh.length) {
      retire(round, old, 'it is replaced')
    }
  }
  return reason
}

/** In the canary phase, the new revision gets one replica at a time, and the previous revision runs the rest. */
function isOnTrial(updating: Updating | undefined): boolean {
  if (updating?.fallback === undefined) return false
  return updating.proven.size === 0 || updating.update.stalled !== undefined
}

/** Fills the gaps with the previous revision, and returns the reason if replicas must wait. */
function fallBack(round: Round, definition: Definition): string | undefined {
  const updating = round.updates.get(definition.name)
  if (updating?.fallback === undefined || !isOnTrial(updating)) return undefined
  const { fallback } = updating
  const { wanted, specification } = fallback
  const { all, active, fresh, outdated, settled } = copiesOf(round, definition)
  const missing = Math.min(wanted - settled - outdated.length, wanted + 1 - active.length)
  // An old replica that drains on a running agent is making room for the first new one.
  const isMakingRoom = (copy: Placed) =>
    copy.assignment.isLeaving && !hostOfCopy(round, copy).report.isLeaving
  if (fresh.length === 0 && all.some(isMakingRoom)) return undefined
  const suitable = suitableHosts(round, fallback)
  const hasFence = specification.fence || definition.specification.fence
  for (let added = 0; added < missing && round.copies.length < limits.copiesMax; added += 1) {
    if (hasFence && all.length + added >= wanted) return undefined
    if (place(round, fallback, suitable)) continue
    if (active.length + added >= wanted) return undefined
    if (!reserve(round, fallback, suitable))
      return whyNowhere([...round.hosts.values()], specification)
  }
  return undefined
}

/** Finds an outdated replica whose removal leaves room for a new one. */
function replaceable(
  round: Round,
  { specification }: Definition,
  hosts: readonly Host[],
  outdated: readonly Placed[],
): Placed | undefined {
  const hasRoom = hosts.some(({ soon }) => fits(soon, specification))
  const helpful = outdated.filter((copy) => {
    const host = hostOfCopy(round, copy)
    return (
      hasRoom ||
      (hosts.includes(host) && fits(plus(host.soon, copy.specification, 1), specification))
    )
  })
  return lowest(helpful, ({ isReady }) => [Number(isReady)])
}

function place(round: Round, definition: Definition, hosts: readonly Host[]): boolean {
  const { name, revision, specification } = definition
  const failed = round.failed.find(({ workload }) => workload === name)
  const host = lowest(
    hosts.filter(({ now, soon }) => fits(now, specification) && fits(soon, specification)),
    (one) => [
      Number(one.report.name === failed?.agent),
      copiesOn(one, name),
      usedShare(one),
      one.copies.length,
    ],
  )
  if (host === undefined) return false
  const { name: agent, term } = host.report
  const id = `${name}-${round.newId()}`
  const assignment = {
    id,
    workload: name,
    revision,
    agent,
    term,
    ...(failed && { isOnProbation: true }),
  }
  const copy = { assignment, specification, isReady: false }
  occupy(host, copy)
  round.copies.push(copy)
  round.failed = round.failed.filter((one) => one !== failed)
  round.changes.push({ event: 'copyPlaced', copy: assignment })
  return true
}

/** Reserves capacity that will soon be free, and preempts lower priorities if there is none. */
function reserve(
  round: Round,
  { name, specification }: Definition,
  hosts: readonly Host[],
): boolean {
  const choices = hosts.flatMap((host) => {
    const victims = victimsOn(host, specification)
    return victims === undefined ? [] : [{ host, victims }]
  })
  const choice = lowest(choices, ({ victims }) => [
    victims[0]?.specification.priority ?? Number.MIN_SAFE_INTEGER,
    victims.length,
  ])
  if (choice === undefined) return false
  for (const victim of choice.victims) retire(round, victim, `${name} preempts it`)
  choice.host.soon = plus(choice.host.soon, specification, -1)
  return true
}
