/**
 * The branches of a pool's two-phase commits, and their recovery.
 *
 * This is the logging last resource protocol of `twoPhaseCommit`, on the same branch stores. When the other databases are
 * prepared, the first one commits its work together with a decision record. A recovery that finds no such record writes one for a
 * rollback, so any number of processes may recover at once, and they need only the databases.
 */
import { CapabilityMissingError, ConfigurationError } from '../../../../errors.ts'
import type { BranchId, BranchOutcome, BranchStore } from '../../../../ports/database-store.ts'
import type { Part } from '../../../../ports/node.ts'
import { createLifecycle } from '../../../../runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../../runtime/lifecycle/outage.ts'
import { repeatUntilStopped } from '../../../../runtime/lifecycle/retry-loop.ts'
import { digestOf } from '../../guard/settings.ts'
import type { Shard } from '../../shard.ts'
import type { ShardSet } from '../../shard-map.ts'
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
export const preparing: Set<string> = new Set()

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

/** Returns the stored decision, which is a rollback unless the transaction has committed. */
export const decide = (set: ShardSet, decider: Shard, id: string): Promise<BranchOutcome> =>
  requireBranches(set, decider).note(id, 'rolled-back') as Promise<BranchOutcome>

async function recover(set: ShardSet, shard: Shard, id: BranchId): Promise<void> {
  const transactionId = id.key.replace(/-\d+$/, '')
  if (preparing.has(transactionId)) return
  const branch = `${id.key}:${id.label}`
  const decider = [...set.shards.values()].find((one) => labelOf(one) === id.label)
  if (decider === undefined) {
    throw new ConfigurationError(
      `the decision of the prepared branch ${branch} is in a database that this process does not have; add it to the databases`,
    )
  }
  const outcome = await decide(set, decider, transactionId)
  const status = await requireBranches(set, shard).finish(id, outcome)
  set.node.observer.event('branchRecovered', { name: set.name, branch, status })
}

/** Waits for all, and then throws the first failure. */
export async function settleAll(tasks: readonly Promise<unknown>[]): Promise<void> {
  for (const result of await Promise.allSettled(tasks))
    if (result.status === 'rejected') throw result.reason
}

export function createRecoveryScan(set: ShardSet): () => Promise<void> {
  const shards = [...set.shards.values()]
  const seen = new Map<Shard, ReadonlySet<string>>()
  let scans = 0
  return async () => {
    let hasOldBranch = false
    await settleAll(
      shards.map(async (shard) => {
        const prepared = await requireBranches(set, shard).prepared()
        const old = prepared.filter(({ key }) => seen.get(shard)?.has(key))
        seen.set(shard, new Set(prepared.map(({ key }) => key)))
        hasOldBranch ||= old.length > 0
        const own = old.filter(({ key }) => key.startsWith(prefixOf(set)))
        await settleAll(own.map((id) => recover(set, shard, id)))
      }),
    )
    if (++scans % scansPerCleanup !== 0 || hasOldBranch) return
    const beforeMs = set.node.runtime.clock.wallMs() - recordsRetainMs
    await settleAll(shards.map((shard) => requireBranches(set, shard).forget(beforeMs)))
  }
}

export function createRecoveryPart(set: ShardSet): Part & { start(): Promise<void> } {
  const task = `recovery of prepared transactions of the shards "${set.name}"`
  const stores = [...set.shards.values()].map((shard) => requireBranches(set, shard))
  const scan = createRecoveryScan(set)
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
      for (const result of await Promise.allSettled(stores.map((store) => store.prepared())))
        if (result.status === 'rejected' && result.reason instanceof ConfigurationError)
          throw result.reason
      loop ??= repeatUntilStopped(set.node.runtime, retries, () => scan().then(() => scanMs))
    },
  }
}
