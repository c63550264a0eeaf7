/**
 * Group commit for exclusive locks. The acquires and releases of one event loop tick are one batch, with one statement for
 * each kind.
 */
import type { Lease, LeaseRequest } from '../../../core/ports/lease-store.ts'
import { createBatcher, splitOnRefusal } from '../../../core/primitives/calls/batcher.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import type { SqlFile, SqlResult, SqlStatement } from '../../../core/runtime/sql.ts'
import {
  acquireLocks,
  beginTurns,
  releaseAllOrNone,
  releaseLeases,
  selectGrantedTokens,
} from './lease-statements.ts'
import type { LeaseTokens, TokenBatchResult } from './lease-tokens.ts'

export interface LockBatcher {
  /** @returns the token, or `undefined` if the lock is held (even by this attempt) or has a fair waiter. */
  acquire(request: LeaseRequest): Promise<number | undefined>
  /**
   * Releases a lease of any kind.
   * @returns `false` if it was no longer held.
   */
  release(lease: Lease): Promise<boolean>
}

export interface LockBatcherOptions {
  readonly file: SqlFile
  readonly clock: Clock
  readonly tokens: LeaseTokens
  keyOf(name: string): string
  /** Called with the waiters whose turns began because of a release. */
  wake(turns: SqlResult | undefined): void
}

type Operation = { readonly acquire: LeaseRequest } | { readonly release: Lease }

export function createLockBatcher({
  file,
  clock,
  tokens,
  keyOf,
  wake,
}: LockBatcherOptions): LockBatcher {
  const parseTokens = (result: SqlResult | undefined): readonly number[] =>
    (result?.rows ?? []).map(({ token }) => Number(token))

  async function sendBatch(
    operations: readonly Operation[],
  ): Promise<readonly (number | undefined)[]> {
    // Leases rarely expire before their release, so the first try assumes that all are held.
    return (await tryBatch(operations, true)) ?? (await tryBatch(operations, false)) ?? []
  }

  /** @returns `undefined` if `allHeld` was wrong, in which case the batch had no effect. */
  async function tryBatch(
    operations: readonly Operation[],
    allHeld: boolean,
  ): Promise<readonly (number | undefined)[] | undefined> {
    const acquires = operations.flatMap((operation) =>
      'acquire' in operation ? [toEntry(operation.acquire)] : [],
    )
    const releases = operations.flatMap((operation) =>
      'release' in operation ? [keyAndToken(operation.release)] : [],
    )
    const releaseStatement = allHeld ? releaseAllOrNone : releaseLeases
    const statements = (nowMs: number): readonly SqlStatement[] => [
      ...(releases.length > 0
        ? [releaseStatement(releases, nowMs), beginTurns(releases, nowMs)]
        : []),
      ...(acquires.length > 0
        ? [acquireLocks(acquires, nowMs), selectGrantedTokens(acquires)]
        : []),
    ]
    const { last, results, isRefused } = await run(acquires.length, statements)
    if (isRefused) return undefined
    if (releases.length > 0) wake(results[1])
    // The acquires are the last two statements, and the releases the first two.
    const grantsAll = results.at(-2)?.changes === acquires.length
    const granted = new Set(grantsAll ? [] : parseTokens(results.at(-1)))
    const held = new Set(allHeld ? [] : parseTokens(results[0]))
    // The batch has reserved one token for each acquire, and they are assigned downwards from `last`.
    let next = last
    return operations.map((operation) => {
      if ('acquire' in operation) {
        const token = next
        next -= 1
        return grantsAll || granted.has(token) ? token : undefined
      }
      const token = Number(operation.release.token)
      // Only the first of two releases of one lease has freed it.
      return allHeld || held.delete(token) ? token : undefined
    })
  }

  /** Runs a batch. Only one with acquires needs to reserve tokens, `count` of them. */
  async function run(
    count: number,
    statements: (nowMs: number) => readonly SqlStatement[],
  ): Promise<Pick<TokenBatchResult, 'last' | 'results' | 'isRefused'>> {
    if (count > 0) return tokens.run(count, statements)
    const batch = { statements: statements(clock.monotonicMs()), durability: 'relaxed' } as const
    const { results, refusedAt } = await file.run(batch)
    return { last: 0, results, isRefused: refusedAt !== undefined }
  }

  const keyAndToken = ({ name, token }: Lease) => [keyOf(name), Number(token)] as const
  const toEntry = ({ name, attemptId, holder = '', ttlMs }: LeaseRequest) =>
    [keyOf(name), attemptId, holder, ttlMs] as const

  const enqueue = createBatcher<Operation, number | undefined>({
    sizeMax: 256,
    inFlightMax: 2,
    // Results arrive together, and their callers send their next requests a few microtasks later.
    defer: (flush) => queueMicrotask(() => queueMicrotask(flush)),
    send: splitOnRefusal(sendBatch),
  })
  return {
    acquire: (request) => enqueue({ acquire: request }),
    release: async (lease) => (await enqueue({ release: lease })) !== undefined,
  }
}
