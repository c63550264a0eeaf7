/**
 * Leaderless replication of one shard. A write goes to all replicas, and a read uses the first response.
 *
 * A write learns of every higher version that a write before it has stored, provided that the two share a replica. They always
 * do if `confirmedBy` is a majority.
 */
import { errorText } from '../../core/errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf, UnavailableError } from '../../core/errors/errors.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { IndexedDocument, SearchShard } from '../../core/ports/search/search-store.ts'
import type { Timer } from '../../core/runtime/clock.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import { catchUp, type ShardReplica } from './shard-replica.ts'

export interface ApplyResult {
  /** Whether any replica may have taken the write. */
  readonly mayBeApplied: boolean
  /** The highest version that a replica has instead. */
  readonly newer: number | undefined
}

export interface ReplicaSet {
  /** For example, `products/2`. */
  readonly name: string
  /** Waits until one replica can serve reads. */
  open(): Promise<void>
  apply(document: IndexedDocument): Promise<ApplyResult>
  read<Value>(query: (shard: SearchShard) => Promise<Value>): Promise<Value>
  /** Makes each replica catch up with the others. Never rejects. */
  repair(): Promise<void>
}

export interface ReplicaSetOptions {
  readonly name: string
  readonly replicas: readonly ShardReplica[]
  readonly confirmedBy: number
  readonly signal: AbortSignal
}

/** If a replica has not responded within this time, the read is also sent to the next one. */
const hedgeMs = 200

export function createReplicaSet(node: HoldfastNode, options: ReplicaSetOptions): ReplicaSet {
  const { name, replicas, confirmedBy, signal } = options
  const read = createHedgedReader(node, options)
  const apply = createQuorumWriter(options)

  async function repair(): Promise<void> {
    // Any so many replicas include one that has confirmed each write.
    const sourcesMin = replicas.length - confirmedBy + 1
    const others = (replica: ShardReplica) => replicas.filter((other) => other !== replica)
    await Promise.allSettled(
      replicas.map((replica) => catchUp(replica, others(replica), sourcesMin, signal)),
    )
  }
  const probe = () => read(async () => {})
  const opened = openOnce(async () => {
    await probe().catch((error: unknown) => {
      if (replicas.length === 1 || outcomeOf(error) === 'invalid') throw error
      return repair().then(probe) // In a new index, no replica has caught up yet.
    })
    return true
  })
  return {
    name,
    open: async () => void (await opened()),
    repair,
    read: (query) => opened().then(() => read(query)),
    apply: (document) => (opened.current ? apply(document) : opened().then(() => apply(document))),
  }
}

/**
 * Asks one replica, and a further one after each failure or `hedgeMs` of silence. The first answer wins. Replicas that
 * are in sync come first, and among them the last winner.
 */
function createHedgedReader(
  { runtime }: HoldfastNode,
  { name, replicas }: ReplicaSetOptions,
): ReplicaSet['read'] {
  let quickest = replicas[0] as ShardReplica
  if (replicas.length === 1) return (query) => quickest.use(({ shard }) => query(shard))
  const priority = (replica: ShardReplica) =>
    (replica.isInSync() ? 2 : 0) + (replica === quickest ? 1 : 0)
  return (query) =>
    new Promise((resolve, reject) => {
      const untried = replicas.toSorted((one, other) => priority(other) - priority(one))
      const errors: unknown[] = []
      let timer: Timer | undefined
      let isResolved = false
      async function tryNext(): Promise<void> {
        timer?.cancel()
        const replica = untried.shift()
        if (replica === undefined || isResolved) return
        timer = runtime.timers.schedule(hedgeMs, tryNext, { background: true })
        try {
          const response = await replica.use(
            async ({ shard, isFilled }) => isFilled && { value: await query(shard) },
          )
          if (!response)
            throw new UnavailableError(`a replica of shard ${name} is still catching up`)
          if (!isResolved) quickest = replica
          isResolved = true
          timer.cancel()
          resolve(response.value)
        } catch (error) {
          errors.push(error)
          if (errors.length === replicas.length)
            reject(errors.find((one) => outcomeOf(one) === 'invalid') ?? errors[0])
          await tryNext()
        }
      }
      void tryNext()
    })
}

function createQuorumWriter({
  name,
  replicas,
  confirmedBy,
}: ReplicaSetOptions): ReplicaSet['apply'] {
  return async (document) => {
    let mayBeApplied = false
    // Skip a failed replica if the quorum does not need it. It catches up by replay.
    const inSync = replicas.filter((replica) => replica.isInSync())
    for (let targets = inSync.length >= confirmedBy ? inSync : replicas; ;) {
      const results = await Promise.allSettled(
        targets.map((replica) => replica.use(({ shard }) => shard.apply(document))),
      )
      const responses = results.filter((result) => result.status === 'fulfilled')
      // A replica that has refused the write responds with its higher version.
      const newer = responses.flatMap(({ value }) => value ?? [])
      const errors = results.flatMap((result) =>
        result.status === 'rejected' ? [result.reason] : [],
      )
      mayBeApplied ||=
        responses.length > newer.length || errors.some((error) => outcomeOf(error) === 'unknown')
      if (responses.length >= confirmedBy)
        return { mayBeApplied, newer: newer.length > 0 ? Math.max(...newer) : undefined }
      if (targets.length < replicas.length) {
        targets = replicas
        continue
      }
      const [cause] = errors
      if (!mayBeApplied) throw cause
      throw new OutcomeUnknownError(
        `"${document.id}" was not confirmed by ${confirmedBy} of the replicas of shard ${name}; it is safe to repeat: ${errorText(cause)}`,
        { cause },
      )
    }
  }
}
