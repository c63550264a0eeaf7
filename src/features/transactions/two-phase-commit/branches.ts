/**
 * The branches of one transaction. They work one after the other, so all transactions of a name take their locks in
 * the same order. A remote one prepares in its turn, and the local ones then prepare at once.
 *
 * A local branch is one database transaction: `work` begins it and runs the step, `prepare` votes, and `finish` commits or
 * rolls back. The last step may have a database that cannot prepare (the *last resource*). It has no branch here, because it
 * runs as the arbiter, whose local commit is the decision.
 *
 * An *index* counts all steps, and a *position* only the local ones. With the steps [local, remote, local], the step with index
 * 2 has position 1.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { Branch, BranchOutcome, BranchStore } from '../../../core/ports/database-store.ts'
import type { Participants } from '../coordinator/protocol.ts'
import type { Round } from '../coordinator/round.ts'
import { voteStep } from '../coordinator/step-branches.ts'
import { branchSuffix, type Resource, type Resources } from './resources.ts'
import { hasCommitted, hasMoved, probeBranch } from './termination.ts'

interface OpenBranch {
  branch?: Branch<unknown>
  /** No statement is running on the branch's connection and none has failed, so `finish` can use that connection. */
  isIdle: boolean
  /** Set before the request to prepare is sent, because its response can be lost. */
  mayBePrepared: boolean
}

export function branchParticipants(resources: Resources, round: Round): Participants {
  /** By step. It is empty unless this round ran the vote. */
  const open = new Map<number, OpenBranch>()
  /** Resources and branch ids count only the steps that have a local database. */
  const positionOf = (index: number) =>
    round.state.steps.slice(0, index).filter(({ address }) => address === undefined).length
  const idOf = (index: number) => resources.branchOf(round.state, positionOf(index), round.id)

  async function work(index: number): Promise<unknown> {
    const resource = resources.preparing[positionOf(index)]
    if (resource === undefined) return // the last resource works as the arbiter
    const { store, run } = resource
    const entry: OpenBranch = { isIdle: false, mayBePrepared: false }
    open.set(index, entry)
    return round.vote(index, 'run', async (context) => {
      const input = await round.input()
      entry.branch = await store.begin(idOf(index), undefined, round.timeoutMsOf(index))
      // The vote was cut short while `begin` waited, so `finish` may already have run without seeing this branch.
      if (context.signal.aborted) return entry.branch.abandon()
      // A step that throws may have left statements on their way, so its connection is not used again.
      const result = await run(input, { ...context, tx: entry.branch.tx })
      entry.isIdle = true
      return result
    })
  }

  const prepare = ([index, entry]: [number, OpenBranch]): Promise<unknown> =>
    round.vote(index, 'prepare', async () => {
      entry.isIdle = false
      entry.mayBePrepared = true
      await entry.branch?.prepare()
      entry.isIdle = true
    })

  async function finish(index: number, outcome: BranchOutcome): Promise<BranchOutcome> {
    const { store } = resources.preparing[positionOf(index)] as Resource<BranchStore<unknown>>
    // Without an entry an earlier round has run the vote, and may have prepared the branch.
    const { branch, isIdle = false, mayBePrepared = true } = open.get(index) ?? {}
    if (branch?.hasEnded?.()) round.markEndedByStep(index)
    if (isIdle && branch !== undefined) {
      try {
        await branch.finish(outcome)
        return outcome
      } catch {
        // `store.finish` below tries on another connection, and its failure is reported.
      }
    }
    branch?.abandon()
    const step = round.step(index)
    if (mayBePrepared && (await hasMoved(step, store, idOf(index).key))) {
      throw new ConfigurationError(
        `step "${step.name}" ran in another database than it has now, and may be prepared there. Start a process with that database, or skip the step once it is parked`,
      )
    }
    if (mayBePrepared) return store.finish(idOf(index), outcome)
    // A branch that never prepared cannot commit, so a failure here does not matter. The call only frees its locks sooner, if
    // the server still waits in one of its statements.
    if (branch !== undefined) await store.finish(idOf(index), outcome).catch(() => {})
    return outcome
  }

  return {
    async vote() {
      for (const index of round.plan.steps.keys()) await voteStep(round, index, work)
      await Promise.all([...open].map(prepare))
      // The decision is stored with this, so a successor reports it too.
      for (const [index, { branch }] of open.entries())
        if (branch?.hasEnded?.()) round.markEndedByStep(index)
    },
    hasCommitted(hasVoted) {
      const own = [...open].filter(([, { mayBePrepared }]) => mayBePrepared)
      return findCommit(resources, round, hasVoted ? own.map(([at]) => positionOf(at)) : undefined)
    },
    // The last resource has made the decision, or was never asked.
    finish: async (index, outcome) =>
      positionOf(index) < resources.preparing.length ? finish(index, outcome) : outcome,
    close() {
      for (const { branch } of open.values()) branch?.abandon()
      open.clear()
    },
  }
}

/**
 * Whether a database shows a commit that the log lacks, as after a restore of the log. It reads the marker of each branch, and
 * the record of the whole transaction, which an arbiter writes.
 * @param ownPositions present if this round ran the vote, which failed: the branches that it may have prepared.
 * @throws {OutcomeUnknownError} a database does not respond, and the others do not rule out that it has committed.
 */
function findCommit(
  resources: Resources,
  { state }: Round,
  ownPositions: readonly number[] | undefined,
): Promise<boolean> {
  const key = resources.keyOf(state.xid)
  const branches = resources
    .stores()
    .map((store, at) => [store, key + branchSuffix(state, at)] as const)
  return hasCommitted(
    [...branches, ...branches.map(([store]) => [store, key] as const)],
    async function isRuledOut() {
      const found = await Promise.all(branches.map((branch) => probeBranch(...branch)))
      // A commit needs every branch prepared, and this one never was.
      if (found.includes('absent')) return true
      // After a takeover, the previous owner may have committed in the database that does not respond.
      if (ownPositions === undefined) return false
      // This round's own vote has failed. An earlier vote exists only if the record is a restored copy, whereas votes fail in
      // every outage. So the rollback waits only on evidence of an earlier vote: a prepared branch that is not this round's.
      return found.every((one, at) => one !== 'prepared' || ownPositions.includes(at))
    },
  )
}
