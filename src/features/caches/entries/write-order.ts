/**
 * Applies one process's changes of a key in the order of the calls. Changes of one kind that wait next to each other are merged
 * into the last, so a key can be set more often than once per round trip.
 *
 * The changes of a key form a chain of turns. A turn has one change, or several merged ones, and begins when the previous turn
 * has ended. A change may first have to be prepared, as by an asynchronous schema, but it has its place from the call on.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { DeadlineExceededError, outcomeOf } from '../../../core/errors/errors.ts'
import type { CacheContext } from '../context.ts'

/** Each `save` calls the user's code, so these are never merged. */
export type ChangeKind = 'set' | 'delete' | 'save'

/** It must reject, never throw. */
type Change<Result> = () => Promise<Result>

/**
 * Call it before any `await`.
 * @param prepared rejects if the change is invalid.
 * @returns the result of the change. Of merged changes, only the first has one.
 */
export type WriteOrder = <Result>(
  key: string,
  kind: ChangeKind,
  prepared: Change<Result> | Promise<Change<Result>>,
) => Promise<Result | undefined>

interface Waiting {
  readonly prepared: Promise<() => Promise<unknown>>
  resolve(result: unknown): void
  reject(error: unknown): void
}

interface Turn {
  readonly kind: ChangeKind
  readonly changes: Waiting[]
  readonly sinceMs: number
  hasBegun: boolean
  /** Never rejects. */
  ended?: Promise<void>
  next?: Turn
  /** Why the turn before it has failed. */
  blockedBy?: unknown
}

/**
 * @param timeoutMs a change that has waited this long for a failed one is not sent, which bounds the queue in an outage. Nor is
 * any save that has, because saves are not merged, and so can arrive faster than they finish.
 * @param onSkipped is told its key.
 */
export function createWriteOrder(
  { node, name }: CacheContext,
  timeoutMs: number,
  onSkipped: (key: string) => void,
): WriteOrder {
  const { clock } = node.runtime
  /** The end of each key's chain. A key without changes in progress has no entry. */
  const lastTurns = new Map<string, Turn>()

  /** Applies the newest change of the turn. If that is invalid, it alone is rejected, and the one before it is tried. */
  async function applyLastValid(
    key: string,
    { changes, sinceMs, blockedBy: cause }: Turn,
  ): Promise<unknown> {
    if (cause !== undefined && clock.monotonicMs() - sinceMs >= timeoutMs) {
      onSkipped(key)
      const message = `a change of the cache "${name}" waited ${timeoutMs} ms for earlier changes of its key, which failed: ${errorMessage(cause)}`
      throw new DeadlineExceededError('not-applied', message, { cause })
    }
    for (const { prepared, reject } of changes.toReversed()) {
      const apply = await prepared.catch(reject)
      try {
        if (apply) return await apply()
      } catch (error) {
        if (outcomeOf(error) !== 'invalid') throw error
        reject(error)
      }
    }
    return undefined
  }

  /**
   * A save that has waited too long behind slow saves. Its refusal is no failure of the source, so it blocks no later
   * change.
   */
  const isLateSave = ({ kind, sinceMs, blockedBy }: Turn): boolean =>
    kind === 'save' && blockedBy === undefined && clock.monotonicMs() - sinceMs >= timeoutMs

  const lateSaveError = (): Error =>
    new DeadlineExceededError(
      'not-applied',
      `a save of the cache "${name}" waited ${timeoutMs} ms for earlier saves of its key`,
    )

  async function run(key: string, turn: Turn): Promise<void> {
    turn.hasBegun = true
    try {
      if (isLateSave(turn)) for (const { reject } of turn.changes) reject(lateSaveError())
      else {
        const result = await applyLastValid(key, turn)
        for (const [index, { prepared, resolve, reject }] of turn.changes.entries())
          prepared.then(() => resolve(index === 0 ? result : undefined), reject)
      }
    } catch (error) {
      for (const { reject } of turn.changes) reject(error)
      blockNext(turn, error)
    }
    end(key, turn)
  }

  function blockNext(turn: Turn, error: unknown): void {
    if (turn.next) turn.next.blockedBy = turn.blockedBy ?? error
  }

  function end(key: string, turn: Turn): void {
    if (!turn.next) lastTurns.delete(key)
  }

  /** The usual case, in which the change waits for nothing. */
  function applyNow<Result>(key: string, kind: ChangeKind, apply: Change<Result>): Promise<Result> {
    const turn: Turn = { kind, changes: [], sinceMs: 0, hasBegun: true }
    lastTurns.set(key, turn)
    const applying = apply()
    turn.ended = applying.then(
      () => end(key, turn),
      (error: unknown) => {
        if (outcomeOf(error) !== 'invalid') blockNext(turn, error)
        end(key, turn)
      },
    )
    return applying
  }

  return (key, kind, given) => {
    const last = lastTurns.get(key)
    if (last === undefined && typeof given === 'function') return applyNow(key, kind, given)
    return new Promise((resolve, reject) => {
      const prepared = Promise.resolve(given)
      prepared.catch(reject)
      const change = { prepared, resolve, reject } as Waiting
      if (last?.kind === kind && kind !== 'save' && !last.hasBegun) {
        last.changes.push(change)
        return
      }
      const turn: Turn = { kind, changes: [change], sinceMs: clock.monotonicMs(), hasBegun: false }
      if (last) last.next = turn
      lastTurns.set(key, turn)
      turn.ended = last?.ended?.then(() => run(key, turn)) ?? run(key, turn)
    })
  }
}
