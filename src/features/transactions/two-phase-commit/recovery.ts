/**
 * The recovery scan: it lists what is prepared in the databases of a definition, and looks up each branch that two scans in a
 * row have seen. It only applies stored decisions, so any number of processes may scan at once. A branch without a record is
 * reported and left alone, because another log, or a newer copy of this one, may have committed its siblings.
 */
import type { BranchId, BranchOutcome, BranchStore } from '../../../core/ports/database-store.ts'
import type { Decisions } from '../../../core/primitives/decision/types.ts'
import type { RecoveryHost } from '../coordinator/protocol.ts'
import { commitKey, commitPrefix, type StoredCommit } from '../coordinator/state.ts'
import { databaseIdOf, parseBranch, type Resources } from './resources.ts'

/** Longer than a process is paused. It counts from the beginning of the oldest transaction that is still prepared. */
const recordsRetainMs = 30 * 86_400_000
const pageLength = 500
/** A longer search continues in the next scan. */
const pagesPerScan = 20
/** The search for a missing record, and its event, repeat after this many scans. */
const scansPerSearch = 30

interface SeenBranch {
  readonly id: BranchId
  readonly xid: string
  readonly startedAtMs: number
  /** Its age counts from here. */
  readonly sinceMs: number
  /** A search for its record that the last scan has left unfinished. */
  search?: AsyncGenerator<void, string | undefined> | undefined
  /** The key of its record, or `null` if there is none. */
  owner?: string | null
  /** The scans until a search that found nothing is repeated. */
  scansToSkip: number
}

/** @param terminate decides the definition's own branches without the log. */
export function createRecoveryScan(
  resources: Resources,
  terminate?: (xid: string) => Promise<BranchOutcome>,
): (host: RecoveryHost) => Promise<void> {
  const { node, name } = resources
  const { observer, runtime } = node
  /** By database and branch key. */
  const seen: ReadonlyMap<string, SeenBranch>[] = []
  const ageOf = ({ sinceMs }: SeenBranch) =>
    Math.max(0, Math.round(runtime.clock.wallMs() - sinceMs))
  const isOwn = ({ id, xid }: SeenBranch) => id.key.startsWith(resources.keyOf(xid))

  async function findOwner(branch: SeenBranch, log: Decisions): Promise<void> {
    if (branch.scansToSkip > 0) {
      branch.scansToSkip -= 1
      return
    }
    const search = branch.search ?? searchOwner(log, branch.id, isOwn(branch) ? name : undefined)
    branch.search = undefined // one that throws cannot continue
    for (let pages = 0; pages < pagesPerScan; pages += 1) {
      const { done, value } = await search.next()
      if (!done) continue
      branch.owner = value ?? null
      if (value !== undefined) return
      branch.scansToSkip = scansPerSearch
      return observer.event('branchOrphaned', {
        name,
        branch: formatBranch(branch.id),
        ageMs: ageOf(branch),
      })
    }
    branch.search = search
  }

  /** @returns the stored decision of the branch's transaction, if it has one. An unsettled record is passed to the host. */
  async function outcomeOf(branch: SeenBranch, { log, adopt }: RecoveryHost) {
    if (terminate !== undefined && isOwn(branch)) return terminate(branch.xid)
    if (!branch.owner) await findOwner(branch, log)
    if (!branch.owner) return undefined
    const record: StoredCommit | undefined = await log.find(branch.owner)
    if (record?.state?.xid !== branch.xid) {
      branch.owner = null
      return undefined
    }
    if (record.status !== 'settled') adopt(record.key, record.state)
    return record.outcome?.status
  }

  async function scan(
    store: BranchStore<unknown>,
    index: number,
    host: RecoveryHost,
  ): Promise<void> {
    const before = seen[index]
    const branches = (await store.prepared()).flatMap((id) => {
      const parts = parseBranch(id)
      if (parts === undefined) return []
      // Epoch 0 marks a transaction that waited for a slot, and it held no locks meanwhile.
      const sinceMs = parts.xid.endsWith('-0') ? runtime.clock.wallMs() : parts.startedAtMs
      return before?.get(id.key) ?? { id, ...parts, sinceMs, scansToSkip: 0 }
    })
    seen[index] = new Map(branches.map((branch) => [branch.id.key, branch]))
    observer.measure('inDoubtAgeMs', Math.max(0, ...branches.filter(isOwn).map(ageOf)), { name })
    await forEachSettled(branches, async (branch) => {
      const decided = before?.has(branch.id.key) && (await outcomeOf(branch, host))
      if (!decided) return
      const status = await store.finish(branch.id, decided)
      observer.event('branchRecovered', { name, branch: formatBranch(branch.id), status })
    })
    if (index < resources.databaseIds.length)
      resources.databaseIds[index] = await databaseIdOf(store)
  }

  const allSeen = () => seen.flatMap((branches) => [...branches.values()])

  return async (host) => {
    await forEachSettled(resources.preparing, ({ store }, index) =>
      scan(store, index, host),
    ).finally(() => {
      const orphans = allSeen().filter(({ owner }) => owner === null)
      observer.count('orphanedBranchesSeen', { name }, orphans.length)
      host.report(
        orphans.map(({ id, startedAtMs }) => ({ name, branch: formatBranch(id), startedAtMs })),
      )
    })
    // A database may hold the only record of a decision, so no records are deleted while one cannot be scanned.
    const oldestMs = Math.min(
      runtime.clock.wallMs(),
      ...allSeen().map(({ startedAtMs }) => startedAtMs),
    )
    await forEachSettled(resources.stores(), (store) => store.forget(oldestMs - recordsRetainMs))
  }
}

export const formatBranch = ({ key, label }: BranchId): string => `${key}:${label}`

/**
 * Searches the log for the transaction of a branch, whose label is the start of the transaction's id. It yields after each
 * page, and returns the key of the record.
 */
export async function* searchOwner(
  log: Decisions,
  id: BranchId,
  onlyName?: string,
): AsyncGenerator<void, string | undefined> {
  const xid = parseBranch(id)?.xid
  if (xid === undefined) return undefined
  const owns = (record: StoredCommit | undefined) => record?.state?.xid === xid
  const names = onlyName === undefined ? await storedNames(log) : [onlyName]
  const prefixes = names.map((name) => commitKey(name, id.label))
  for (const key of prefixes) if (owns(await log.find(key))) return key
  for (const prefix of prefixes) {
    for (let after: string | undefined = prefix; after !== undefined;) {
      const page: readonly StoredCommit[] = await log.list({ prefix, after, limit: pageLength })
      const record = page.find(owns)
      if (record !== undefined) return record.key
      after = page.at(-1)?.key
      yield
    }
  }
  return undefined
}

async function storedNames(log: Decisions): Promise<readonly string[]> {
  const names: string[] = []
  for (let after = commitPrefix; ;) {
    const [next] = await log.list({ prefix: commitPrefix, after, limit: 1 })
    if (next === undefined) return names
    const [, name = ''] = next.key.split('/')
    names.push(name)
    after = `${commitPrefix}${name}0` // the character after "/"
  }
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
