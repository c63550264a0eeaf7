/**
 * Leaderless replication of one shard. A write goes to all replicas, and a read uses the first response.
 *
 * The writer takes the version from its clock. If a replica has a higher version, the write is sent again above it. A write
 * that starts after another has returned therefore replaces it regardless of clock skew, provided that the two share a
 * replica. They always do if `confirmedBy` is a majority.
 */
import { errorText } from '../../errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf, UnavailableError } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { IndexedDocument, SearchShard } from '../../ports/search/search-store.ts'
import type { Timer } from '../../runtime/clock.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { catchUp, type ShardCopy } from './shard-copy.ts'

export type PreparedDocument = Omit<IndexedDocument, 'id' | 'version'>

export interface ReplicaSet {
  /** For example, `products/2`. */
  readonly name: string
  /** Waits until one replica can serve reads. */
  open(): Promise<void>
  write(id: string, document: PreparedDocument): Promise<void>
  read<Value>(ask: (shard: SearchShard) => Promise<Value>): Promise<Value>
  /** Makes each replica catch up with the others. Never rejects. */
  repair(): Promise<void>
}

export interface ReplicaSetOptions {
  readonly name: string
  readonly copies: readonly ShardCopy[]
  readonly confirmedBy: number
  readonly signal: AbortSignal
}

/** If a replica has not responded within this time, the read is also sent to the next one. */
const hedgeMs = 200

export function replicaSet(node: HoldfastNode, options: ReplicaSetOptions): ReplicaSet {
  const { name, copies, confirmedBy, signal } = options
  const read = hedgedReads(node, options)
  const write = confirmedWrites(node, options)

  async function repair(): Promise<void> {
    const sourcesMin = copies.length - confirmedBy + 1
    const others = (copy: ShardCopy) => copies.filter((other) => other !== copy)
    await Promise.allSettled(copies.map((copy) => catchUp(copy, others(copy), sourcesMin, signal)))
  }
  const probe = () => read(async () => {})
  const opened = openOnce(async () => {
    await probe().catch((error: unknown) => {
      if (copies.length === 1 || outcomeOf(error) === 'invalid') throw error
      return repair().then(probe) // In a new index, no replica has caught up yet.
    })
    return true
  })
  return {
    name,
    open: async () => void (await opened()),
    repair,
    read: (ask) => opened().then(() => read(ask)),
    write: (id, document) =>
      opened.current ? write(id, document) : opened().then(() => write(id, document)),
  }
}

function hedgedReads(
  { runtime }: HoldfastNode,
  { name, copies }: ReplicaSetOptions,
): ReplicaSet['read'] {
  let quickest = copies[0] as ShardCopy
  if (copies.length === 1) return (ask) => quickest.use(({ shard }) => ask(shard))
  const merit = (copy: ShardCopy) => (copy.isInSync() ? 2 : 0) + (copy === quickest ? 1 : 0)
  return (ask) =>
    new Promise((resolve, reject) => {
      const untried = copies.toSorted((one, other) => merit(other) - merit(one))
      const errors: unknown[] = []
      let timer: Timer | undefined
      let isAnswered = false
      async function askNext(): Promise<void> {
        timer?.cancel()
        const copy = untried.shift()
        if (copy === undefined || isAnswered) return
        timer = runtime.timers.schedule(hedgeMs, askNext, { background: true })
        try {
          const answer = await copy.use(
            async ({ shard, isFilled }) => isFilled && { value: await ask(shard) },
          )
          if (!answer) throw new UnavailableError(`a replica of shard ${name} is still catching up`)
          if (!isAnswered) quickest = copy
          isAnswered = true
          timer.cancel()
          resolve(answer.value)
        } catch (error) {
          if (errors.push(error) === copies.length)
            reject(errors.find((one) => outcomeOf(one) === 'invalid') ?? errors[0])
          await askNext()
        }
      }
      void askNext()
    })
}

const stands = (result: PromiseSettledResult<number | undefined>): boolean =>
  result.status === 'fulfilled' && result.value === undefined

function confirmedWrites(
  { runtime }: HoldfastNode,
  { name, copies, confirmedBy }: ReplicaSetOptions,
): ReplicaSet['write'] {
  let versionLast = 0
  return async (id, content) => {
    let mayStand = false
    let isAboveEarlier = false
    let cause: unknown
    let inSync = copies.filter((copy) => copy.isInSync())
    // There are at most three rounds: one retry with all replicas, and one with a higher version.
    for (;;) {
      // Skip a failed replica if the quorum does not need it. It catches up by replay.
      const targets = inSync.length >= confirmedBy ? inSync : copies
      versionLast = Math.max(versionLast + 1, Math.floor(runtime.clock.wallMs() * 1_000))
      const document = { id, version: versionLast, ...content }
      const results = await Promise.allSettled(
        targets.map((copy) => copy.use(({ shard }) => shard.apply(document))),
      )
      if (results.every(stands)) return
      const answers = results.filter((result) => result.status === 'fulfilled')
      const newer = answers.flatMap(({ value }) => value ?? [])
      // Once this version is above all earlier writes, any newer write is concurrent and may replace it.
      if (answers.length >= confirmedBy && (newer.length === 0 || isAboveEarlier)) return
      const errors = results.flatMap((result) =>
        result.status === 'rejected' ? [result.reason] : [],
      )
      mayStand ||=
        answers.length > newer.length || errors.some((error) => outcomeOf(error) === 'unknown')
      versionLast = Math.max(versionLast, ...newer)
      isAboveEarlier ||= answers.length >= confirmedBy
      if (answers.length >= confirmedBy) continue
      cause = errors[0]
      if (targets.length === copies.length) break
      inSync = []
    }
    if (!mayStand) throw cause
    throw new OutcomeUnknownError(
      `"${id}" was not confirmed by ${confirmedBy} of the replicas of shard ${name}; it is safe to repeat: ${errorText(cause)}`,
      { cause },
    )
  }
}
