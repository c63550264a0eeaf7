/**
 * A backtracking search for a linearization (Wing and Gong, 1993), with Lowe's memoization (2017). It places any operation
 * that real time and the model allow, and undoes the last one when stuck. It runs in slices, so that searches can be
 * interleaved or abandoned.
 *
 * Five pruning rules lose no valid order:
 * - A read that fits is placed at once, and never tried later.
 * - An open operation that would not change the state is skipped.
 * - So is an open operation that the next operation overwrites.
 * - Of two open operations with equal inputs, the earlier is placed first.
 * - The search ends once all completed operations are placed.
 */
import type { Operation } from '../history.ts'
import { createBestOrder } from './best-order.ts'
import { findEquivalents } from './equivalent-operations.ts'
import type { Model } from './model.ts'
import { createRemaining } from './remaining-operations.ts'
import { createMemo, type MemoPool } from './visited-states.ts'

export interface Search {
  /** Runs about this many steps. Returns `undefined` if undecided, and `full` if out of memory. */
  advance(steps: number): 'ok' | 'violation' | 'full' | undefined
  readonly stepsTaken: number
  /** Returns the history indexes of the longest valid prefix, and of the rejected next operations. */
  best(): { readonly prefix: readonly number[]; readonly stuck: readonly number[] }
  readonly memorySize: number
  /** Returns the memory to the pool. */
  close(): void
}

export function createSearch<State, Input, Output>(
  model: Model<State, Input, Output>,
  history: readonly Operation<Input, Output>[],
  indexes: readonly number[],
  pool: MemoPool,
): Search {
  const remaining = createRemaining(
    history,
    indexes,
    (input, output) => model.reads?.(input, output) ?? false,
  )
  const { operations, completed, next, previous, operationOf, isReturn, time, callOf } = remaining
  const { isRead, openNext, openHead, done } = remaining
  const overwrites = Uint8Array.from(operations, ({ input }) =>
    model.overwrites?.(input) === true ? 1 : 0,
  )
  const equivalent = findEquivalents(operations.slice(completed).map(({ input }) => input))
  const visited = createMemo(model.equal, pool)
  const best = createBestOrder(remaining.count)
  let bestStuck: number[] = []

  // The order so far, as a stack of `depth` operations. Typed arrays hold it, because a search takes up to a billion steps.
  // For each: its number, whether it is a read that has no alternative to try, and the model's state before it.
  const stackOperation = new Int32Array(remaining.count)
  const stackIsFixed = new Uint8Array(remaining.count)
  /** The largest completed operation placed, at each depth. */
  const stackHighest = new Int32Array(remaining.count + 1).fill(-1)
  const stackState: State[] = []
  let depth = 0
  let state = model.initial
  /** The next candidate at this depth: an entry or, past the first return, `-1 - n` for open operation n. */
  let cursor = next[0] ?? 0
  /** Whether an operation was just placed, so the configuration has yet to be looked up among the visited ones. */
  let isNewState = true
  let stepsTaken = 0

  function place(operation: number, after: State, isFixed: boolean): void {
    const highest = stackHighest[depth] ?? -1
    stackOperation[depth] = operation
    stackIsFixed[depth] = isFixed ? 1 : 0
    stackState[depth] = state
    depth += 1
    stackHighest[depth] = operation < completed ? Math.max(highest, operation) : highest
    state = after
    remaining.take(operation)
  }

  function undo(): number {
    depth -= 1
    best.onBacktrack(depth)
    const operation = stackOperation[depth] ?? 0
    state = stackState[depth] as State
    remaining.putBack(operation)
    return operation
  }

  /** Places every read that fits. @returns steps spent. */
  function placeReads(): number {
    let spent = 0
    let entry = next[0] ?? 0
    while (entry !== 0 && isReturn[entry] === 0) {
      const number = operationOf[entry] ?? 0
      const operation = isRead[number] === 1 ? operations[number] : undefined
      const before = previous[entry] ?? 0
      if (operation !== undefined) {
        spent += 1
        const after = model.step(state, operation.input, operation.output)
        // Placing the read unlinks its entry, so the loop continues from the previous one.
        if (after !== undefined) {
          place(number, after, true)
          entry = before
        }
      }
      entry = next[entry] ?? 0
    }
    return spent
  }

  /** Records the current prefix before backtracking, if it is the longest so far. */
  function recordBest(): void {
    if (!best.offer(remaining.completedDone, stackOperation, depth)) return
    bestStuck = []
    for (let entry = next[0] ?? 0; entry !== 0 && isReturn[entry] === 0; entry = next[entry] ?? 0) {
      bestStuck.push(operationOf[entry] ?? 0)
    }
  }

  /** Undoes the last choice, and moves the cursor to the candidate after it. @returns false if there is nothing left to undo. */
  function backtrack(): boolean {
    recordBest()
    while (depth > 0) {
      const isFixed = stackIsFixed[depth - 1] === 1
      const operation = undo()
      if (isFixed) continue
      cursor =
        operation < completed
          ? (next[callOf[operation] ?? 0] ?? 0)
          : -1 - (openNext[operation - completed] ?? 0)
      return true
    }
    return false
  }

  /** Adds the current configuration to the visited set. */
  function visit(): 'new' | 'known' | 'full' {
    const first = operationOf[next[0] ?? 0] ?? 0
    done.firstWord = first >> 5
    done.lastWord = Math.max(done.firstWord, (stackHighest[depth] ?? -1) >> 5)
    done.afterOpen = afterOpen()
    return visited.add(done, state, model.hash(state))
  }

  /** The next operation that may come now; undefined if there is none left to try. */
  function nextCandidate(): number | undefined {
    while (cursor > 0 && isReturn[cursor] === 0) {
      const number = operationOf[cursor] ?? 0
      cursor = next[cursor] ?? 0
      if (isRead[number] === 0) return number
    }
    if (cursor >= 0) cursor = -1 - (openNext[openHead] ?? 0)
    const open = -1 - cursor
    if (open === openHead) return undefined
    const called = operations[completed + open]?.calledAt ?? 0
    if (called > (time[remaining.firstReturn()] ?? 0)) return undefined
    cursor = -1 - (openNext[open] ?? 0)
    // Of two open operations with equal inputs, the earlier goes first.
    const earlier = equivalent[open] ?? -1
    return earlier < 0 || isOpenPlaced(earlier) ? completed + open : nextCandidate()
  }

  function isOpenPlaced(open: number): boolean {
    return (((done.openWords[open >> 5] ?? 0) >> (open & 31)) & 1) === 1
  }

  function afterOpen(): boolean {
    return depth > 0 && (stackOperation[depth - 1] ?? 0) >= completed
  }

  function tryNext(): 'violation' | undefined {
    const number = nextCandidate()
    if (number === undefined) return backtrack() ? undefined : 'violation'
    const operation = operations[number]
    if (operation === undefined) return undefined
    // This would hide the open operation before it, and the same order without that one is tried anyway.
    if (overwrites[number] === 1 && afterOpen()) return undefined
    const after = model.step(state, operation.input, operation.output)
    if (after === undefined) return undefined
    // An open operation need not happen, so one without an effect adds nothing.
    if (number >= completed && model.equal(after, state)) return undefined
    place(number, after, false)
    isNewState = true
    return undefined
  }

  return {
    advance(steps) {
      const until = stepsTaken + steps
      while (stepsTaken < until) {
        stepsTaken += 1
        if (isNewState) {
          stepsTaken += placeReads()
          if (remaining.completedDone === completed) return 'ok'
          const status = visit()
          if (status === 'full') return 'full'
          isNewState = false
          cursor = next[0] ?? 0
          if (status === 'known' && !backtrack()) return 'violation'
          continue
        }
        if (tryNext() !== undefined) return 'violation'
      }
      return undefined
    },
    get stepsTaken() {
      return stepsTaken
    },
    best() {
      recordBest()
      const toIndex = (operation: number): number => remaining.places[operation] ?? 0
      return { prefix: Array.from(best.order(), toIndex), stuck: bestStuck.map(toIndex) }
    },
    get memorySize() {
      return visited.size
    },
    close() {
      visited.clear()
    },
  }
}
