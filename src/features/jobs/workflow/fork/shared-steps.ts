/**
 * Decides which run compensates a step that forks have copied: the last one to give it up. A run that completes, continues as
 * new or passes a pivot never gives up its steps.
 *
 * For example, a run has charged a card, and is forked after that step. If the original then fails, it must not refund, because the
 * fork relies on the charge. If the fork fails too, the fork refunds.
 *
 * An original and its forks are the members of a `Ledger`. It names each step by a *reference*, and has these facts for each member:
 * - `copied`: the steps that it relies on besides its own. `shareSteps` adds them.
 * - `isReleased`: it has given up all of them. `claimSteps` sets this, and `reacquireSteps` takes it back for a `resume`.
 * - `aborted`: the steps that it has given up although it completes, because its function has aborted them.
 * - `claimed`: the steps that it compensates. A step is claimed at most once, and only when no other member relies on it.
 *
 * Any member can be removed, so each has a replica of the ledger in its journal. A new version is written to the replicas in the
 * order of the members, each with compare-and-set, and counts only once all have it. The first remaining replica therefore orders
 * concurrent changes, and the next writer completes an interrupted one.
 */
import { CapabilityMissingError, InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { hasEnded, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { parseMeta } from '../../core/values.ts'
import { readHistory } from '../client/view.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { describeCall } from '../replay/difference.ts'
import { type Ledger, type LedgerMember, parseCallKey, undoKey } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'

export interface StoredRun {
  readonly job: StoredJob
  readonly history: History
}

export type StepOwner = LedgerMember & Record<'number' | 'generation', number>

type RunIdentity = Pick<StoredJob, 'id' | 'createdAtMs'>
/** Returns `ledger` itself to change nothing. `runs` has the members that are still stored, at their indexes. */
type Change = (ledger: Ledger, runs: readonly (StoredRun | undefined)[]) => Ledger

/** A ledger must fit in one journal entry. */
const membersMax = 200
const copiesMax = 15_000

/** The run's place among the members, or -1. An id can be reused, so the time of creation is compared too. */
const indexOf = (ledger: Ledger | undefined, { id, createdAtMs }: RunIdentity): number =>
  ledger?.members.findIndex((one) => one.id === id && one.createdAtMs === createdAtMs) ?? -1

/** A late write can reach a newer run with the same id, which ignores it. */
export const ledgerOf = ({ job, history }: StoredRun): Ledger | undefined =>
  indexOf(history.ledger, job) < 0 ? undefined : history.ledger

const ownerIndexOf = (reference: string): number => Number.parseInt(reference, 10)

/** What made up the id of a step that this fork has copied. */
export function findOwner({ ledger, records }: History, key: string): StepOwner | undefined {
  const reference = records.get(key)?.shared
  if (reference === undefined) return undefined
  const [index = 0, , number = 1, generation = 0] = reference.split(':').map(Number)
  return { ...(ledger?.members[index] as LedgerMember), number, generation }
}

/** How the ledger names a step. `undefined` if it has nothing to compensate, or if release 0.4 copied it. */
export const referenceOf = (run: StoredRun, record: CallRecord): string | undefined =>
  record.hasUndo ? nameOf(run, record) : undefined

/** The reference of a step, even if its record shows no compensation: a deploy may have added one later. */
function nameOf({ job, history }: StoredRun, record: CallRecord): string | undefined {
  if (!record.mayHaveEffect || !history.isOwn(record)) return undefined
  const { shared, key, firstAt, generation } = record
  const owner = Math.max(0, indexOf(history.ledger, job))
  return shared ?? `${owner}:${firstAt}:${parseCallKey(key).number}:${generation}`
}

/** For each step that the run shares: whether one of the runs has compensated it, or is about to. */
export function findShared(
  run: StoredRun,
  ledger: Ledger | undefined = ledgerOf(run),
): Map<CallRecord, boolean> {
  const copied = new Set(ledger?.members.flatMap((member) => member.copied))
  const claimed = new Set(ledger?.members.flatMap((member) => member.claimed))
  const shared = new Map<CallRecord, boolean>()
  for (const record of run.history.records.values()) {
    const reference = nameOf(run, record) ?? ''
    if (copied.has(reference)) shared.set(record, claimed.has(reference))
  }
  return shared
}

/** The steps of a run that it or another run has compensated, or is about to. */
export function findUndone(
  { values }: JobClient,
  run: StoredRun,
  ledger: Ledger | undefined = ledgerOf(run),
): Set<CallRecord> {
  const { job, history } = run
  const end = job.status === 'failed' ? values.decodeEnd(job) : undefined
  // A compensation that `force` has interrupted may have left no entry.
  const wasInterrupted = end?.status === 'failed' && end.error.code === 'forced' && !history.parked
  const isStopping = history.stop !== undefined && (!hasEnded(job.status) || wasInterrupted)
  const shared = findShared(run, ledger)
  const isUndone = (record: CallRecord): boolean =>
    history.records.has(undoKey(record.key)) ||
    (shared.get(record) ?? (isStopping && referenceOf(run, record) !== undefined))
  return new Set([...history.records.values()].filter(isUndone))
}

export const undoneError = (id: string, { key }: CallRecord): InvalidArgumentError =>
  new InvalidArgumentError(
    `${describeCall(key)} of run "${id}" was or will be compensated, so a fork cannot build on it; fork before "${parseCallKey(key).name}"`,
  )

/**
 * Adds a fork, whose copy is complete, to the ledger of its original.
 * @throws {InvalidArgumentError} the original has gone, or a copied step has been compensated in the meantime.
 */
export async function shareSteps(
  client: JobClient,
  origin: StoredRun,
  fork: StoredRun,
): Promise<void> {
  const { id } = origin.job
  const copied = new Set([...fork.history.records.values()].flatMap(({ shared }) => shared ?? []))
  await updateLedger(client, origin, (ledger, runs) => {
    if (indexOf(ledger, fork.job) >= 0) return ledger
    const current = runs[indexOf(ledger, origin.job)]
    if (current === undefined)
      throw new InvalidArgumentError(`run "${id}" was removed or continued as new during the fork`)
    // The fork was planned with current code, which may compensate steps that the original stored without a compensation.
    for (const record of current.history.records.values())
      record.hasUndo ||= copied.has(nameOf(current, record) ?? '')
    for (const record of findUndone(client, current, ledger))
      if (copied.has(referenceOf(current, record) ?? '')) throw undoneError(id, record)
    const members = [...ledger.members, toMember(fork.job, [...copied])]
    if (members.length <= membersMax && members.flatMap((one) => one.copied).length <= copiesMax)
      return { ...ledger, members }
    throw new InvalidArgumentError(
      `run "${id}" and its forks can be at most ${membersMax} runs, with ${copiesMax} copies of steps that have a compensation; fork before an earlier step`,
    )
  })
}

/**
 * Records a fork in its original, which then does not compensate the copied steps outside the ledger if a deploy gives them a compensation.
 */
export async function pinSteps(
  client: JobClient,
  { job, history }: StoredRun,
  positions: readonly number[],
): Promise<void> {
  const { id, status } = job
  if (status === 'completed') return
  const entry = {
    type: 'extended',
    pinned: { continuations: history.continuations, positions },
  } as const
  const entries = [client.values.encodeEntry(id, 'the list of its copied steps', entry)]
  const result = await client.write({ id, entries })
  if (result.outcome === 'refused')
    await client.write({ id, entries, from: [result.status], evenIfEnded: true })
}

/**
 * Gives up all steps of a stopping run, or the aborted ones of a run that completes. The caller holds its lease.
 * @returns those of `records` that this run must compensate. Other runs rely on the rest.
 */
export async function claimSteps(
  client: JobClient,
  run: StoredRun,
  records: readonly CallRecord[],
): Promise<Set<CallRecord>> {
  const index = indexOf(run.history.ledger, run.job)
  const references = records.flatMap((record) => referenceOf(run, record) ?? [])
  const { members } = await updateLedger(client, run, (ledger, runs) => {
    const self = ledger.members[index] as LedgerMember
    // A repeated call changes nothing, and neither does a worker that has lost its lease.
    if (self.isReleased || runs[index]?.job.lease !== run.job.lease) return ledger
    const shared = new Set(ledger.members.flatMap(({ copied }) => copied))
    const givenUp = references.filter((one) => shared.has(one))
    return withMember(ledger, index, {
      claimed: [...self.claimed, ...findUnneeded(ledger, index, givenUp)],
      ...(run.history.stop === undefined ? { aborted: givenUp } : { isReleased: true }),
    })
  })
  // The run compensates its unshared steps, and the shared ones that it has claimed.
  const left = new Set(members.flatMap(({ copied }) => copied))
  for (const reference of members[index]?.claimed ?? []) left.delete(reference)
  return new Set(records.filter((record) => !left.has(referenceOf(run, record) ?? '')))
}

/** Of the steps that the member at `index` gives up, those that no member has claimed, and on which no other still relies. */
function findUnneeded(ledger: Ledger, index: number, givenUp: readonly string[]): Set<string> {
  const unneeded = new Set(givenUp)
  for (const [at, member] of ledger.members.entries()) {
    for (const one of member.claimed) unneeded.delete(one)
    if (at === index || member.isReleased) continue
    const aborted = new Set(member.aborted)
    const own = givenUp.filter((one) => ownerIndexOf(one) === at)
    for (const one of [...own, ...member.copied]) if (!aborted.has(one)) unneeded.delete(one)
  }
  return unneeded
}

/**
 * Takes back the steps of an ended run, before it is resumed, unless the ledger has changed since `run` was read.
 * @returns how many entries this has added to its journal. The write that resumes it must find no others.
 */
export async function reacquireSteps(client: JobClient, run: StoredRun): Promise<number> {
  const known = ledgerOf(run)
  if (known === undefined) return 0
  const index = indexOf(known, run.job)
  /** The run's history as the last try has read it. `updateLedger` appends its writes to it. Unset if the run has changed. */
  let history: History | undefined
  await updateLedger(client, run, (ledger, runs) => {
    const current = runs[index]?.history
    const isUnchanged = ledger.version === known.version && current?.length === run.history.length
    history = isUnchanged ? current : undefined
    return isUnchanged ? withMember(ledger, index, { isReleased: false, aborted: [] }) : ledger
  })
  return (history ?? run.history).length - run.history.length
}

/** Records which members have ended without a worker. After its removal, such a run could not be told from one that completed. */
export async function releaseEndedRuns(client: JobClient, run: StoredRun): Promise<void> {
  if (ledgerOf(run) !== undefined) await updateLedger(client, run, (ledger) => ledger)
}

function toMember({ id, createdAtMs, meta }: StoredJob, copied: string[]): LedgerMember {
  const { salt } = parseMeta(meta)
  return { id, createdAtMs, ...(salt && { salt }), copied, claimed: [], isReleased: false }
}

const withMember = (ledger: Ledger, index: number, change: Partial<LedgerMember>): Ledger => ({
  ...ledger,
  members: ledger.members.map((member, at) => (at === index ? { ...member, ...change } : member)),
})

const hasGivenUp = ({ job, history }: StoredRun): boolean =>
  (job.status === 'failed' || job.status === 'cancelled') &&
  ![...history.pivots].some(({ end }) => end === 'completed' || end === 'skipped')

/** Reads the ledger, changes it, and writes it to all replicas. It starts over after each conflict. */
async function updateLedger(client: JobClient, from: StoredRun, change: Change): Promise<Ledger> {
  const { continuations } = from.history
  const known = ledgerOf(from) ?? { version: 0, continuations, members: [toMember(from.job, [])] }
  for (;;) {
    const runs: (StoredRun | undefined)[] = []
    const latest = await readReplicas(client, known, runs)
    // A run that was cancelled or forced without a worker could not release its steps, so the next writer does that for it.
    const ended = runs.flatMap((run, at) =>
      run && hasGivenUp(run) && !latest.members[at]?.isReleased ? [at] : [],
    )
    const observed = ended.reduce((all, at) => withMember(all, at, { isReleased: true }), latest)
    const changed = change(observed, runs)
    // A run that is alone shares nothing, and needs no stored ledger.
    if (changed.members.length === 1) return changed
    const isNewVersion = changed !== latest
    const next = isNewVersion ? { ...changed, version: latest.version + 1 } : latest
    // The change may have added a member.
    await readReplicas(client, next, runs)

    // A `resume` that has taken back its steps fails at this write, before any replica says that they are released.
    const toFence = ended.map((at) => runs[at]).filter((run) => run && ledgerOf(run))
    const areFenced = await writeReplicas(client, toFence, (run) => ledgerOf(run) as Ledger)
    if (!areFenced) continue

    // Without a new version, this still completes the write of an earlier one that was interrupted.
    const outdated = runs.filter((run, at) => {
      const version = run && ledgerOf(run)?.version
      // A fork that has ended before it got the ledger stays incomplete.
      if (version === undefined) return run && (at === 0 || !hasEnded(run.job.status))
      return isNewVersion || version < next.version
    })
    const isStored = await writeReplicas(client, outdated, () => next)
    if (isStored) return next
  }
}

/** Adds the members that `runs` lacks to it. @returns the latest version. */
async function readReplicas(
  client: JobClient,
  known: Ledger,
  runs: (StoredRun | undefined)[],
): Promise<Ledger> {
  let latest = known
  while (runs.length < latest.members.length) {
    const { id, createdAtMs } = latest.members[runs.length] as LedgerMember
    const job = await client.getStored(id)
    const history = job?.createdAtMs === createdAtMs ? await readHistory(client, id) : undefined
    const isMember = job && history?.length && history.continuations === known.continuations
    const run = isMember ? { job, history } : undefined
    const replica = run && ledgerOf(run)
    if (replica !== undefined && replica.version > latest.version) latest = replica
    runs.push(run)
  }
  return latest
}

/** @returns `false` at the first run that has changed since it was read. */
async function writeReplicas(
  client: JobClient,
  runs: readonly (StoredRun | undefined)[],
  ledgerFor: (run: StoredRun) => Ledger,
): Promise<boolean> {
  for (const run of runs) {
    if (run === undefined) continue
    const { job, history } = run
    const { id, status } = job
    const entry = { type: 'shared', ledger: ledgerFor(run) } as const
    // The key makes the write conditional on the replica alone, so a busy run causes no conflicts.
    const key = `shared:${job.createdAtMs}:${history.continuations}:${history.ledgerWrites}`
    const stored = client.values.encodeEntry(id, 'the list of its forks', entry, key)
    const isEnded = hasEnded(status)
    const result = await client.write({
      id,
      entries: [stored],
      // A run without a ledger compensates without asking, so it must not have stopped since the read.
      ...((isEnded || ledgerOf(run) === undefined) && { seen: history.length }),
      ...(isEnded && { from: [status], evenIfEnded: true }),
    })
    if (isEnded && result.outcome === 'refused' && result.status === status)
      throw new CapabilityMissingError(
        `the driver of jobs lacks "evenIfEnded", so run "${id}" cannot share compensations with a fork`,
      )
    if (result.outcome !== 'applied') return false
    history.append(stored, entry)
  }
  return true
}
