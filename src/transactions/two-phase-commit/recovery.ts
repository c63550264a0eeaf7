/**
 * The recovery scan: it lists what is prepared under the prefix of a definition, measures its age, and finishes what two
 * scans in a row have seen. It only applies decisions, so any number of processes may scan at once.
 */
import type { BranchOutcome, BranchStore } from '../../ports/database-store.ts'
import type { Decisions } from '../../primitives/decision/types.ts'
import { type CommitDecision, type CommitState, commitKey } from '../coordinator/state.ts'
import { Resources } from './resources.ts'

export interface InDoubtBranch {
  readonly name: string
  readonly xid: string
  /** The transaction's id begins with it. */
  readonly label: string
}

/** `undefined`: not decided yet. */
export type OutcomeSource = (
  branch: InDoubtBranch,
  log: Decisions,
) => Promise<BranchOutcome | undefined>

/** Longer than a process is paused. It counts from the beginning of the oldest transaction that is still prepared. */
const recordsRetainMs = 30 * 86_400_000
const pageLength = 500
/** A longer search leaves the branch to its owner, or to an operator. */
const pagesMax = 20

export function createRecoveryScan(
  resources: Resources,
  outcomeOf: OutcomeSource,
): (log: Decisions) => Promise<void> {
  const { node, name } = resources
  const { clock } = node.runtime
  /** By step: the xids of the last scan. */
  const seen: ReadonlySet<string>[] = []

  /** @returns when the oldest transaction that is prepared there began. */
  async function scan(store: BranchStore<unknown>, index: number, log: Decisions): Promise<number> {
    const prepared = await store.prepared()
    const branches = prepared.flatMap((id) => {
      const xid = resources.xidOf(id, index)
      return xid === undefined
        ? []
        : [{ id, xid, ageMs: clock.wallMs() - Number.parseInt(xid, 36) }]
    })
    node.observer.measure('inDoubtAgeMs', Math.max(0, ...branches.map(({ ageMs }) => ageMs)), {
      name,
    })
    const old = branches.filter(({ xid }) => seen[index]?.has(xid))
    seen[index] = new Set(branches.map(({ xid }) => xid))
    await forEachSettled(old, async ({ id, xid }) => {
      const decided = await outcomeOf({ name, xid, label: id.label }, log)
      if (decided === undefined) return
      const status = await store.finish(id, decided)
      node.observer.event('branchRecovered', { name, branch: `${id.key}:${id.label}`, status })
    })
    return Math.min(...prepared.flatMap((id) => Resources.startOf(id) ?? []))
  }

  // A database may hold the only record of a decision, so no records are deleted while one cannot be scanned.
  return async (log) => {
    let oldestMs = clock.wallMs()
    await forEachSettled(resources.stores(), async (store, index) => {
      const startMs = store.prepares ? await scan(store, index, log) : oldestMs
      oldestMs = Math.min(oldestMs, startMs)
    })
    await forEachSettled(resources.stores(), (store) => store.forget(oldestMs - recordsRetainMs))
  }
}

/** Presumed abort: the log has every xid before its first branch begins, so an unknown one has no coordinator. */
export const loggedOutcome: OutcomeSource = async ({ name, xid, label }, log) => {
  const prefix = commitKey(name, label)
  const exact = await log.find<CommitState | null, CommitDecision>(prefix)
  if (exact?.state?.xid === xid) return exact.outcome?.status
  let after = prefix
  for (let pages = 0; pages < pagesMax; pages += 1) {
    const page = await log.list<CommitState | null, CommitDecision>({
      prefix,
      after,
      limit: pageLength,
    })
    const decision = page.find(({ state }) => state?.xid === xid)
    if (decision !== undefined) return decision.outcome?.status
    const last = page.at(-1)
    if (last === undefined) return 'rolled-back'
    after = last.key
  }
  return undefined
}

/** Waits for all, and then throws the first failure. */
async function forEachSettled<Item>(
  items: readonly Item[],
  work: (item: Item, index: number) => Promise<void>,
): Promise<void> {
  for (const result of await Promise.allSettled(items.map(work))) {
    if (result.status === 'rejected') throw result.reason
  }
}
