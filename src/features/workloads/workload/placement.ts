/**
 * Placement is a pure function from the definitions, the reports and the last plan to the next plan. It serves workloads by
 * priority, spreads their replicas over the agents, and replaces outdated replicas one at a time. Until a new revision has
 * proven stable, the previous one replaces lost replicas. It never moves a replica just to balance the load.
 *
 * A round works on a mutable copy of the plan, in this order: `startRound` drops the replicas that are gone, `scaleDown` retires
 * those in excess, `scaleUp` places those of the current revision, and `fallBack` fills the gaps with the previous one.
 *
 * A retired replica (`isLeaving`) stays in the plan and uses capacity until its agent reports that it has stopped. So a host has
 * its free capacity `now`, and that which it will have `soon`. A workload with `fence` never has more replicas than are wanted,
 * counting retired ones. `copies` is the stored name for replicas.
 */
import {
  addNeeds,
  choosePreemptions,
  countReplicas,
  createHost,
  explainNoPlacement,
  findObstacle,
  fits,
  type Host,
  minBy,
  occupy,
  type PlacedReplica,
  usedShare,
  workOf,
} from './capacity.ts'
import {
  type AgedReport,
  type Assignment,
  type Definition,
  type Plan,
  replicasById,
} from './records.ts'
import { getUpdateProgress, type UpdateProgress } from './rolling-update.ts'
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

interface ActiveUpdate extends UpdateProgress {
  /** The previous revision, if some agent can run it. */
  readonly fallback: Definition | undefined
}

interface Round {
  readonly hosts: ReadonlyMap<string, Host>
  readonly copies: PlacedReplica[]
  readonly changes: Change[]
  failed: Plan['failed']
  /** The rolling updates, by workload name. */
  readonly updates: Map<string, ActiveUpdate>
  newId(): string
}

export function nextPlan(input: PlacementInput): { plan: Plan; changes: readonly Change[] } {
  const round = startRound(input)
  const definitions = input.definitions.toSorted(
    (one, other) => other.specification.priority - one.specification.priority,
  )
  for (const definition of definitions) assessUpdate(round, input.plan, definition)
  // Scale down first, so that no replica is preempted for capacity that is about to be freed.
  for (const definition of definitions) scaleDown(round, definition)
  const waiting = definitions.flatMap((definition) => {
    const reasons = [scaleUp(round, definition), fallBack(round, definition)]
    const reason = reasons.find((one) => one !== undefined)
    return reason === undefined ? [] : [{ workload: definition.name, reason }]
  })
  const updates = definitions.flatMap(({ name, wanted }) => {
    const { update, proven } = round.updates.get(name) ?? {}
    return update && proven && proven.size < Math.max(1, wanted) ? [update] : []
  })
  // An update in progress needs the previous specification to fall back on, even if no replica runs it.
  const kept = Object.entries(input.plan.specifications).filter(([revision]) =>
    updates.some(({ from }) => from === revision),
  )
  const plan = {
    copies: round.copies.map(({ assignment }) => assignment),
    specifications: Object.fromEntries([
      ...round.copies.map(
        (replica) => [replica.assignment.revision, replica.specification] as const,
      ),
      ...kept,
    ]),
    waiting,
    failed: round.failed.filter(({ workload }) => waiting.some((one) => one.workload === workload)),
    ...(updates.length > 0 && { updates }),
  }
  return { plan, changes: round.changes }
}

/** Starts with the replicas that may still be running. An agent that returns under a new lease keeps those that it reports. */
function startRound({ plan, reports, definitions, newId }: PlacementInput): Round {
  const hosts = new Map(
    reports.map(({ value, isStale }) => [value.name, createHost(value, isStale)]),
  )
  const round: Round = {
    hosts,
    copies: [],
    changes: [],
    failed: plan.failed,
    updates: new Map(),
    newId,
  }
  const reported = replicasById(reports)
  const defined = new Set(definitions.map(({ name }) => name))
  for (const before of plan.copies) {
    const host = hosts.get(before.agent)
    const report = reported.get(before.id)
    const state = report?.state
    const specification = plan.specifications[before.revision]
    if (state === 'stopped' || specification === undefined) continue
    const isLostInRestart = host?.report.term !== before.term && state === undefined
    if (host === undefined || isLostInRestart) {
      if (!before.isLeaving) round.changes.push({ event: 'copyLost', copy: before })
      continue
    }
    const assignment = { ...before, term: host.report.term }
    const replica = {
      assignment,
      specification,
      report,
      isReady: state === 'ready' && !host.isStale,
    }
    round.copies.push(replica)
    occupy(host, replica)
    if (host.report.isLeaving) retire(round, replica, 'its agent is stopping')
    if (!defined.has(before.workload)) retire(round, replica, 'its workload was removed')
  }
  return round
}

function assessUpdate(round: Round, plan: Plan, definition: Definition): void {
  const progress = getUpdateProgress(plan, definition, groupReplicas(round, definition).active)
  if (progress === undefined) return
  const { from: revision = '' } = progress.update
  const specification = plan.specifications[revision]
  const canRun = specification && suitableHosts(round, { specification }).length > 0
  const fallback = canRun ? { ...definition, revision, specification } : undefined
  round.updates.set(definition.name, { ...progress, fallback })
}

const suitableHosts = ({ hosts }: Round, { specification }: Pick<Definition, 'specification'>) =>
  [...hosts.values()].filter((host) => findObstacle(host, specification) === undefined)

const hostOf = ({ hosts }: Round, replica: PlacedReplica) =>
  hosts.get(replica.assignment.agent) as Host

function retire(round: Round, replica: PlacedReplica, reason: string): void {
  if (replica.assignment.isLeaving) return
  const host = hostOf(round, replica)
  host.soon = addNeeds(host.soon, replica.specification, 1)
  replica.assignment = { ...replica.assignment, isLeaving: true }
  round.changes.push({ event: 'copyRetired', copy: replica.assignment, reason })
}

/**
 * Sorts a workload's replicas:
 *
 * - `active`: not retired.
 * - `fresh`: active, of the current revision, and not predicted to fail.
 * - `outdated`: the other active ones, which are to be replaced.
 * - `settled`: the number of fresh ones that are good enough for an outdated one to go.
 */
function groupReplicas(round: Round, { name, revision }: Definition) {
  const all = round.copies.filter(({ assignment }) => assignment.workload === name)
  const active = all.filter(({ assignment }) => !assignment.isLeaving)
  const isFresh = ({ assignment }: PlacedReplica) =>
    assignment.revision === revision && !assignment.isWorn
  const fresh = active.filter(isFresh)
  // A quarantined replica stalls a new release, but not the replacement of replicas that are predicted to fail.
  const updating = round.updates.get(name)
  const isRelease =
    updating?.fallback !== undefined ||
    active.some(({ assignment }) => assignment.revision !== revision)
  const isSettled = (replica: PlacedReplica) =>
    isRelease ? updating?.proven.has(replica) : replica.isReady || replica.assignment.isQuarantined
  const outdated = active.filter((replica) => !isFresh(replica))
  return { all, active, fresh, outdated, settled: fresh.filter(isSettled).length }
}

/** Retires excess replicas: unready ones first, then idle ones, those on the fullest agent, the least busy and the youngest. */
function scaleDown(round: Round, definition: Definition): void {
  const { name, wanted } = definition
  const updating = round.updates.get(name)
  // One failing replica is enough to show whether the revision recovers.
  for (const replica of updating?.fallback ? updating.crashed.slice(1) : [])
    retire(round, replica, 'its revision keeps failing')
  const { fresh, outdated, settled } = groupReplicas(round, definition)
  function keep(copies: readonly PlacedReplica[], count: number, reason: string): void {
    const counts = new Map(
      [...round.hosts.values()].map((host) => [host, countReplicas(host, name)]),
    )
    const left = copies.toReversed()
    while (left.length > Math.max(0, count)) {
      const countOnHost = (replica: PlacedReplica) => counts.get(hostOf(round, replica)) ?? 0
      const replica = minBy(left, (candidate) => [
        Number(candidate.isReady),
        Number(candidate.assignment.revision === updating?.update.from),
        Number(workOf(candidate) > 0),
        -countOnHost(candidate),
        workOf(candidate),
      ]) as PlacedReplica
      counts.set(hostOf(round, replica), countOnHost(replica) - 1)
      left.splice(left.indexOf(replica), 1)
      retire(round, replica, reason)
    }
  }
  if (fresh.length > wanted) keep(fresh, wanted, 'fewer copies are wanted')
  if (outdated.length === 0) return
  keep(outdated, wanted - settled, 'it is replaced')
}

/** Places missing replicas, and returns the reason if some must wait. */
function scaleUp(round: Round, definition: Definition): string | undefined {
  const { wanted, specification } = definition
  const { all, active, fresh, outdated, settled } = groupReplicas(round, definition)
  // A canary gets one more replica only when the earlier ones have settled.
  const freshMax = isCanary(round.updates.get(definition.name)) ? settled + 1 : wanted
  // A replacement may exceed the wanted count by one replica.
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
    const old = isExtra ? findReplaceable(round, definition, suitable, outdated) : undefined
    if (old === undefined) return explainNoPlacement(hosts, specification)
    // No extra replica can start, so retire an old one first, once all earlier steps have succeeded.
    const isAtRest = added === 0 && all.length === active.length && settled === fresh.length
    if (isAtRest) retire(round, old, 'it is replaced')
  }
  return reason
}

/** In the canary phase, the new revision gets one replica at a time, and the previous revision runs the rest. */
function isCanary(updating: ActiveUpdate | undefined): boolean {
  if (updating?.fallback === undefined) return false
  return updating.proven.size === 0 || updating.update.stalled !== undefined
}

/** Fills the gaps with the previous revision, and returns the reason if replicas must wait. */
function fallBack(round: Round, definition: Definition): string | undefined {
  const updating = round.updates.get(definition.name)
  if (updating?.fallback === undefined || !isCanary(updating)) return undefined
  const { fallback } = updating
  const { wanted, specification } = fallback
  const { all, active, fresh, outdated, settled } = groupReplicas(round, definition)
  const missing = Math.min(wanted - settled - outdated.length, wanted + 1 - active.length)
  // An old replica that drains on a running agent is making room for the first new one.
  const isFreeingCapacity = (replica: PlacedReplica) =>
    replica.assignment.isLeaving && !hostOf(round, replica).report.isLeaving
  if (fresh.length === 0 && all.some(isFreeingCapacity)) return undefined
  const suitable = suitableHosts(round, fallback)
  const hasFence = specification.fence || definition.specification.fence
  for (let added = 0; added < missing && round.copies.length < limits.copiesMax; added += 1) {
    if (hasFence && all.length + added >= wanted) return undefined
    if (place(round, fallback, suitable)) continue
    if (active.length + added >= wanted) return undefined
    if (!reserve(round, fallback, suitable))
      return explainNoPlacement([...round.hosts.values()], specification)
  }
  return undefined
}

/** Finds an outdated replica whose removal leaves room for a new one. */
function findReplaceable(
  round: Round,
  { specification }: Definition,
  hosts: readonly Host[],
  outdated: readonly PlacedReplica[],
): PlacedReplica | undefined {
  const hasCapacity = hosts.some(({ soon }) => fits(soon, specification))
  const helpful = outdated.filter((replica) => {
    const host = hostOf(round, replica)
    return (
      hasCapacity ||
      (hosts.includes(host) && fits(addNeeds(host.soon, replica.specification, 1), specification))
    )
  })
  return minBy(helpful, (replica) => [Number(replica.isReady), workOf(replica)])
}

/**
 * Starts a replica on a host that has room now. It avoids the agent on which the last one kept crashing, and then
 * prefers the one with the fewest replicas of this workload, and the emptiest.
 */
function place(round: Round, definition: Definition, hosts: readonly Host[]): boolean {
  const { name, revision, specification } = definition
  const failed = round.failed.find(({ workload }) => workload === name)
  const host = minBy(
    hosts.filter(({ now, soon }) => fits(now, specification) && fits(soon, specification)),
    (entry) => [
      Number(entry.report.name === failed?.agent),
      countReplicas(entry, name),
      usedShare(entry),
      entry.copies.length,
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
  const replica = { assignment, specification, isReady: false }
  occupy(host, replica)
  round.copies.push(replica)
  round.failed = round.failed.filter((entry) => entry !== failed)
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
    const victims = choosePreemptions(host, specification)
    return victims === undefined ? [] : [{ host, victims }]
  })
  const choice = minBy(choices, ({ victims }) => [
    victims[0]?.specification.priority ?? Number.MIN_SAFE_INTEGER,
    victims.length,
  ])
  if (choice === undefined) return false
  for (const victim of choice.victims) retire(round, victim, `${name} preempts it`)
  choice.host.soon = addNeeds(choice.host.soon, specification, -1)
  return true
}
