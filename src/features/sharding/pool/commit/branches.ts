/**
 * The branches of a pool's two-phase commits, and their recovery.
 *
 * This is the logging last resource protocol of `twoPhaseCommit`, on the same branch stores. When the other databases are
 * prepared, the first one commits its work together with a decision record. A recovery that finds no such record writes one for a
 * rollback, so any number of processes may recover at once, and they need only the databases.
 *
 * A job or message must not be visible before the other rows of its transaction. Its database is therefore always prepared, and
 * commits last. If that is the first database, it stores the decision outside the transaction.
 */

import { CapabilityMissingError, ConfigurationError } from '../../../../core/errors/errors.ts'
import type { BranchId, BranchOutcome, BranchStore } from '../../../../core/ports/database-store.ts'
import type { Part } from '../../../../core/ports/node.ts'
import { requireNoPooler } from '../../../../core/primitives/remote-branch/pooler.ts'
import { createLifecycle } from '../../../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { repeatUntilStopped } from '../../../../core/runtime/lifecycle/retry-loop.ts'
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import type { Shard } from '../../database/shard.ts'
import { digestOf } from '../../guard/settings.ts'
import type { ShardSet } from '../../map/shard-map.ts'
import { branchStoreOf } from '../context.ts'

/** A branch that two scans in a row have seen is taken for abandoned. */
const scanMs = 3_000
/** As in `twoPhaseCommit`, which shares the table. */
const recordsRetainMs = 30 * 86_400_000
const scansPerCleanup = 20

/** Not that of `twoPhaseCommit`, whose scan would report these branches as orphans. */
const prefixOf = ({ node, name }: ShardSet) => `hfs-${digestOf(`${node.namespace}/${name}`)}-`
const labelOf = ({ name }: Shard) => `${name.replaceAll('/', '.')}-${digestOf(name)}`

/** The transactions that this process is preparing. They are not abandoned, however slow they are. */
export const preparing: Set<string> = processWide('branches.preparing', () => new Set())

export const newTransactionId = (set: ShardSet): string =>
  prefixOf(set) + set.node.runtime.random.id('shard-commit')

/** Its label names the database with the decision. */
export const branchIdOf = (id: string, position: number, decider: Shard): BranchId => ({
  key: `${id}-${position}`,
  label: labelOf(decider),
})

export function requireBranches(set: ShardSet, shard: Shard): Required<BranchStore<unknown>> {
  const store = branchStoreOf(set, shard)
  if (store?.branchOn) return store as Required<BranchStore<unknown>>
  throw new CapabilityMissingError(
    `the database "${shard.name}" cannot prepare transactions, which acrossShards: 'atomic' needs; expected postgres(pool), mysql(pool) or mariadb(pool)`,
  )
}

/** A decision to commit. The last of these databases must wait for the others. */
export const commitRecord = (order: readonly Shard[]): string =>
  ['committed', ...order.map(labelOf)].join(' ')

/** Stores the record unless there is one, and returns the stored decision. */
export async function decide(
  set: ShardSet,
  decider: Shard,
  id: string,
  record = 'rolled-back',
): Promise<{ readonly outcome: BranchOutcome; readonly order: readonly string[] }> {
  const [outcome, ...order] = (await requireBranches(set, decider).note(id, record)).split(' ')
  return { outcome: outcome as BranchOutcome, order }
}

const transactionOf = ({ key }: BranchId): string => key.replace(/-\d+$/, '')

/** @returns whether the branch waits for one in another database. */
async function recover(set: ShardSet, shard: Shard, id: BranchId): Promise<boolean> {
  const transactionId = transactionOf(id)
  if (preparing.has(transactionId)) return false
  const branch = `${id.key}:${id.label}`
  function shardOf(label: string): Shard {
    const found = [...set.shards.values()].find((one) => labelOf(one) === label)
    if (found) return found
    throw new ConfigurationError(
      `the prepared branch ${branch} depends on a database that this process does not have (${label}); add it to the databases`,
    )
  }
  const { outcome, order } = await decide(set, shardOf(id.label), transactionId)
  const predecessors = order.at(-1) === labelOf(shard) ? order.slice(0, -1) : []
  for (const label of predecessors) {
    const prepared = await requireBranches(set, shardOf(label)).prepared()
    if (prepared.map(transactionOf).includes(transactionId)) return true
  }
  const status = await requireBranches(set, shard).finish(id, outcome)
  set.node.observer.event('branchRecovered', { name: set.name, branch, status })
  return false
}

/** Waits for all, and then throws the first failure. */
export async function settleAll(tasks: readonly Promise<unknown>[]): Promise<void> {
  for (const result of await Promise.allSettled(tasks))
    if (result.status === 'rejected') throw result.reason
}

/** Ends the prepared branches that have outlasted the time between two of its runs. */
class RecoveryScan {
  readonly #set: ShardSet
  /** The keys of the branches that the last run found in each database. */
  readonly #seen = new Map<Shard, ReadonlySet<string>>()
  #completedRuns = 0

  constructor(set: ShardSet) {
    this.#set = set
  }

  async run(): Promise<void> {
    const set = this.#set
    const shards = [...set.shards.values()]
    let hasOldBranch = false
    /** The branches that must commit last get a second turn. */
    const waiting: [Shard, BranchId][] = []
    const recoverIn = async (shard: Shard): Promise<void> => {
      const old = await this.#findOld(shard)
      if (old.length > 0) hasOldBranch = true
      const own = old.filter(({ key }) => key.startsWith(prefixOf(set)))
      const recoveries = own.map(async (id) => {
        const mustWait = await recover(set, shard, id)
        if (mustWait) waiting.push([shard, id])
      })
      await settleAll(recoveries)
    }
    try {
      await settleAll(shards.map(recoverIn))
    } finally {
      await settleAll(waiting.map(([shard, id]) => recover(set, shard, id)))
    }

    this.#completedRuns += 1
    // An old branch, also one of `twoPhaseCommit`, may still need its decision.
    if (hasOldBranch || this.#completedRuns % scansPerCleanup !== 0) return
    const beforeMs = set.node.runtime.clock.wallMs() - recordsRetainMs
    await settleAll(shards.map((shard) => requireBranches(set, shard).forget(beforeMs)))
  }

  async #findOld(shard: Shard): Promise<BranchId[]> {
    const prepared = await requireBranches(this.#set, shard).prepared()
    const before = this.#seen.get(shard)
    this.#seen.set(shard, new Set(prepared.map(({ key }) => key)))
    return prepared.filter(({ key }) => before?.has(key))
  }
}

/** For a mover, which their locks would block. No process with an atomic pool may be left to end the branches of one that crashed. */
export async function recoverAbandoned(set: ShardSet, signal: AbortSignal): Promise<void> {
  const stores = [...set.shards.values()].map((shard) => branchStoreOf(set, shard))
  // Where they cannot be listed, no atomic pool has started. The mover reports a database that is down.
  const lists = await Promise.all(stores.map((store) => store?.prepared().catch(() => [])))
  if (!lists.flat().some((id) => id?.key.startsWith(prefixOf(set)))) return
  const scan = new RecoveryScan(set)
  try {
    await scan.run()
    await sleep(set.node.runtime.timers, scanMs, { signal })
    await scan.run()
  } catch (error) {
    if (!signal.aborted) set.node.observer.event('branchRecoveryFailed', { name: set.name, error })
  }
}

export function createRecoveryPart(set: ShardSet): Part & { start(): Promise<void> } {
  const task = `recovery of prepared transactions of the shards "${set.name}"`
  const stores = [...set.shards.values()].map((shard) => requireBranches(set, shard))
  const scan = new RecoveryScan(set)
  let loop: Promise<void> | undefined
  const { running, signal } = createLifecycle(`the ${task}`, { close: () => loop })
  const retries = {
    outage: trackOutage(set.node, { task, signal }),
    backoff: { baseMs: scanMs, capMs: 2 * scanMs },
    signal,
    stream: 'shard-recovery',
    background: true,
  }
  return {
    ...running,
    async start() {
      // The scan reports a database that is down.
      const results = await Promise.allSettled(stores.map((store) => store.prepared()))
      for (const result of results)
        if (result.status === 'rejected' && result.reason instanceof ConfigurationError)
          throw result.reason
      const subject = `the atomic pool of the shards "${set.name}"`
      const reachable = stores.filter((_, at) => results[at]?.status === 'fulfilled')
      await Promise.all(reachable.map((store) => requireNoPooler(subject, store)))
      loop ??= repeatUntilStopped(set.node.runtime, retries, () => scan.run().then(() => scanMs))
    },
  }
}
