/**
 * Group commit for exclusive locks. The acquires and releases of one event loop tick are one batch, with one statement for
 * each kind.
 */
import type { Lease, LeaseRequest } from '../../../ports/lease-store.ts'
import type { Clock } from '../../../runtime/clock.ts'
import type { SqlFile, SqlResult, SqlStatement } from '../../../runtime/sql.ts'
import { createBatcher, splitOnRefusal } from '../../shared/batcher.ts'
import {
  beginTurns,
  freeAllLeases,
  freeLeases,
  grantedLocks,
  takeLocks,
} from './lease-statements.ts'
import type { Granted, LeaseTokens } from './lease-tokens.ts'

export interface LockBatch {
  /** @returns the token, or `undefined` if the lock is held (even by this attempt) or has a fair waiter. */
  take(request: LeaseRequest): Promise<number | undefined>
  /**
   * Releases a lease of any kind.
   * @returns `false` if it was no longer held.
   */
  free(lease: Lease): Promise<boolean>
}

export interface LockBatchOptions {
  readonly file: SqlFile
  readonly clock: Clock
  readonly tokens: LeaseTokens
  keyOf(name: string): string
  /** Called with the waiters whose turns began because of a release. */
  wake(begun: SqlResult | undefined): void
}

type Question = { readonly take: LeaseRequest } | { readonly free: Lease }

export function lockBatch({ file, clock, tokens, keyOf, wake }: LockBatchOptions): LockBatch {
  const tokensOf = (result: SqlResult | undefined): readonly number[] =>
    (result?.rows ?? []).map(({ token }) => Number(token))

  async function ask(questions: readonly Question[]): Promise<readonly (number | undefined)[]> {
    // Leases rarely expire before their release, so the first try assumes that all are held.
    return (await attempt(questions, true)) ?? (await attempt(questions, false)) ?? []
  }

  /** @returns `undefined` if `allHeld` was wrong, in which case the batch had no effect. */
  async function attempt(
    questions: readonly Question[],
    allHeld: boolean,
  ): Promise<readonly (number | undefined)[] | undefined> {
    const taken = questions.flatMap((one) => ('take' in one ? [entryOf(one.take)] : []))
    const freed = questions.flatMap((one) => ('free' in one ? [keyAndToken(one.free)] : []))
    const free = allHeld ? freeAllLeases : freeLeases
    const statements = (nowMs: number): readonly SqlStatement[] => [
      ...(freed.length > 0 ? [free(freed, nowMs), beginTurns(freed, nowMs)] : []),
      ...(taken.length > 0 ? [takeLocks(taken, nowMs), grantedLocks(taken)] : []),
    ]
    const { last, results, isRefused } = await run(taken.length, statements)
    if (isRefused) return undefined
    if (freed.length > 0) wake(results[1])
    const grantsAll = results.at(-2)?.changes === taken.length
    const granted = new Set(grantsAll ? [] : tokensOf(results.at(-1)))
    const held = new Set(allHeld ? [] : tokensOf(results[0]))
    let next = last
    return questions.map((one) => {
      if ('take' in one) {
        const token = next
        next -= 1
        return grantsAll || granted.has(token) ? token : undefined
      }
      const token = Number(one.free.token)
      // Only the first of two releases of one lease has freed it.
      return allHeld || held.delete(token) ? token : undefined
    })
  }

  async function run(
    count: number,
    statements: (nowMs: number) => readonly SqlStatement[],
  ): Promise<Pick<Granted, 'last' | 'results' | 'isRefused'>> {
    if (count > 0) return tokens.run(count, statements)
    const batch = { statements: statements(clock.monotonicMs()), durability: 'relaxed' } as const
    const { results, refusedAt } = await file.run(batch)
    return { last: 0, results, isRefused: refusedAt !== undefined }
  }

  const keyAndToken = ({ name, token }: Lease) => [keyOf(name), Number(token)] as const
  const entryOf = ({ name, attemptId, holder = '', ttlMs }: LeaseRequest) =>
    [keyOf(name), attemptId, holder, ttlMs] as const

  const answer = createBatcher<Question, number | undefined>({
    sizeMax: 256,
    inFlightMax: 2,
    // Results arrive together, and their callers send their next requests a few microtasks later.
    defer: (flush) => queueMicrotask(() => queueMicrotask(flush)),
    send: splitOnRefusal(ask),
  })
  return {
    take: (request) => answer({ take: request }),
    free: async (lease) => (await answer({ free: lease })) !== undefined,
  }
}
