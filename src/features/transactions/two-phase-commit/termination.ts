/**
 * What the databases themselves know about the outcome of a transaction.
 *
 * This is asked when the coordinator's log has no decision, or may have lost it. A branch that ends leaves a marker in
 * its own database, and one marker of a commit proves that the whole transaction was decided so.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError } from '../../../core/errors/errors.ts'
import type { BranchNotes, BranchOutcome } from '../../../core/ports/database-store.ts'
import { queuedXid } from '../coordinator/phases/decide.ts'
import type { StepStore } from '../coordinator/protocol.ts'
import type { BranchState, CommitState } from '../coordinator/state.ts'
import { branchPrefix, branchSuffix, databaseIdOf } from './resources.ts'

/**
 * Whether a database has committed its branch, or holds a decision to commit.
 * @param isRuledOut called if a database does not respond: whether the others show that it cannot have committed.
 * @throws {OutcomeUnknownError} only a database that does not respond can tell.
 */
export async function hasCommitted(
  places: readonly (readonly [store: BranchNotes, key: string])[],
  isRuledOut: () => Promise<boolean>,
): Promise<boolean> {
  const failures: unknown[] = []
  const notes = await Promise.all(
    places.map(([store, key]) => store.read?.(key).catch((error) => void failures.push(error))),
  )
  const found = notes.filter((note) => note !== undefined)
  if (found.some((note) => note !== 'rolled-back' && note !== 'aborted')) return true
  // All notes that are left say that it was rolled back.
  const isRolledBack = found.length > 0
  if (isRolledBack || failures.length === 0) return false
  if (await isRuledOut()) return false
  const [cause] = failures
  throw new OutcomeUnknownError(
    `the log has no decision, and a database that may have committed does not respond: ${errorText(cause)}`,
    { cause },
  )
}

/** `absent`: the branch has never prepared in this database. */
export async function probeBranch(
  store: StepStore | undefined,
  key: string,
): Promise<'prepared' | 'absent' | 'unknown'> {
  if (!store?.prepares) return 'unknown'
  try {
    // In this order, because a branch that ends meanwhile leaves its marker.
    if ((await store.prepared()).some((id) => id.key === key)) return 'prepared'
    return (await store.read?.(key)) === undefined ? 'absent' : 'unknown'
  } catch {
    return 'unknown' // `hasCommitted` reports the outage
  }
}

/** Whether the step voted in another database. This one would acknowledge the rollback of a branch that it never had. */
export async function hasMoved(
  { databaseId }: Pick<BranchState, 'databaseId'>,
  store: StepStore,
  key: string,
): Promise<boolean> {
  if (databaseId === undefined || databaseId === (await databaseIdOf(store))) return false
  // The id changes if the marker table is emptied, and at a failover of MySQL or MariaDB.
  return !store.prepares || !(await hasTrace(store, key))
}

/** Whether the branch is prepared in this database, or has ended there. */
export async function hasTrace(
  store: Extract<StepStore, { prepares: true }>,
  key: string,
): Promise<boolean> {
  // In this order, because a branch that ends meanwhile leaves its marker.
  if ((await store.prepared()).some((id) => id.key === key)) return true
  return (await store.read?.(key)) !== undefined
}

/**
 * Whether a database shows a commit, which only a restored record can lack. It ignores the databases that do not respond.
 */
export function showsCommit(
  namespace: string,
  state: CommitState,
  stores: readonly StepStore[],
): Promise<boolean> {
  const key = branchPrefix(namespace, state.name, state.version) + (state.xid ?? queuedXid(state))
  const places = stores.flatMap((store, at) =>
    [key, key + branchSuffix(state, at)].map((id) => [store, id] as const),
  )
  return hasCommitted(places, async () => true)
}

/**
 * For three-phase commit.
 * Runs PreCommit when the coordinator proposes to commit, and the termination protocol when a successor proposes to roll back.
 * The first reachable database accepts the proposal if it has no state yet, and its state is carried to the next. The records
 * are write-once and written in a fixed order, so concurrent proposers that reach the same databases agree.
 */
export async function agree(
  stores: readonly BranchNotes[],
  key: string,
  proposal: BranchOutcome,
): Promise<BranchOutcome> {
  let state = proposal === 'committed' ? 'pre-committed' : 'aborted'
  const failures: unknown[] = []
  for (const store of stores) {
    try {
      state = await store.note(key, state)
    } catch (error) {
      failures.push(error)
    }
  }
  if (failures.length === stores.length) {
    throw new OutcomeUnknownError(`no database responded: ${errorText(failures[0])}`, {
      cause: failures[0],
    })
  }
  return state === 'pre-committed' ? 'committed' : 'rolled-back'
}
