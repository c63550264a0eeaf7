/**
 * Sends the rounds of a search to its shards, within the search's time limit.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import { CancelledError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { SearchShard } from '../../../core/ports/search/search-store.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { ReplicaSet } from '../replica-set.ts'

export interface SearchLimits {
  readonly index: string
  readonly partial: boolean
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
}

export interface Rounds {
  /** Returns the responses of the shards that responded in time. A shard that has failed is not asked again. */
  round<Value>(
    sets: readonly ReplicaSet[],
    send: (shard: SearchShard, set: ReplicaSet) => Promise<Value>,
  ): Promise<ReadonlyMap<ReplicaSet, Value>>
  /** Records a missing shard. @throws unless the search accepts a partial result. */
  miss(shard: string, cause: unknown): void
  readonly missing: ReadonlySet<string>
}

/** A quicker failure, such as a refused connection, ends the search at once. */
const driverTimeoutMinMs = 1_000

/** A driver's own timeout must not end a search that has time left, so such a read is repeated. The driver reports its timeout. */
export function readWithin<Value>(
  runtime: Runtime,
  { index, signal }: SearchLimits,
  timeoutMs: number,
  read: () => Promise<Value>,
): Promise<Value> {
  const { clock } = runtime
  const endMs = clock.monotonicMs() + timeoutMs
  const limit = {
    subject: `a search of "${index}"`,
    signal,
    timeoutMs,
    outcome: 'not-applied',
  } as const
  return limitCall(runtime, limit, async () => {
    for (;;) {
      const beganMs = clock.monotonicMs()
      try {
        return await read()
      } catch (error) {
        const nowMs = clock.monotonicMs()
        const isTimeout = nowMs - beganMs >= driverTimeoutMinMs && outcomeOf(error) !== 'invalid'
        if (!isTimeout || nowMs >= endMs || signal?.aborted) throw error
      }
    }
  })
}

export function scatterGather(
  runtime: Runtime,
  request: SearchLimits,
  deadlineMs: number,
  shardCount: number,
): Rounds {
  const { clock } = runtime
  const { partial, signal } = request
  const missing = new Set<string>()
  let silentCount = 0

  function miss(shard: string, cause: unknown): void {
    if (outcomeOf(cause) === 'invalid') throw cause
    missing.add(shard)
    if (partial && silentCount < shardCount) return
    throw new UnavailableError(`shard ${shard} did not answer: ${errorText(cause)}`, {
      cause,
      details: { shard },
    })
  }

  async function round<Value>(
    asked: readonly ReplicaSet[],
    send: (shard: SearchShard, set: ReplicaSet) => Promise<Value>,
  ): Promise<ReadonlyMap<ReplicaSet, Value>> {
    const sets = asked.filter(({ name }) => !missing.has(name))
    const responses = new Map<ReplicaSet, Value>()
    const errors = new Map<ReplicaSet, unknown>()
    // A silent shard must leave the others time for the next rounds.
    const waitMs = Math.ceil(Math.max(0, deadlineMs - clock.monotonicMs()) / (partial ? 2 : 1))
    const pending = sets.map(async (set) => {
      try {
        const read = (): Promise<Value> => set.read((shard) => send(shard, set))
        responses.set(set, await readWithin(runtime, request, waitMs, read))
      } catch (error) {
        errors.set(set, error)
      }
    })
    await Promise.all(pending)
    if (signal?.aborted)
      throw new CancelledError('the search was aborted', { cause: signal.reason })
    for (const set of sets.filter((one) => !responses.has(one))) {
      silentCount += 1
      miss(set.name, errors.get(set))
    }
    return responses
  }
  return { round, miss, missing }
}
