/**
 * Every turn a saga can take, by chance: whatever steps do and whenever executors are lost, what took
 * effect or may have is undone exactly when the saga did not complete, in reverse, and it ends.
 */

import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { defineSaga, type SagaPlan } from '../../../../src/features/transactions/saga/definition.ts'
import { resumeAfterTakeover } from '../../../../src/features/transactions/saga/progress/interruptions.ts'
import { applyRetry } from '../../../../src/features/transactions/saga/progress/parking.ts'
import {
  recordRunResult,
  recordUndoResult,
  type StepResult,
} from '../../../../src/features/transactions/saga/progress/results.ts'
import type { SagaState } from '../../../../src/features/transactions/saga/state.ts'
import {
  applyCancel,
  initialState,
  isPastPivot,
  nextMove,
  recordIntent,
} from '../../../../src/features/transactions/saga/transitions.ts'
import type { StepError } from '../../../../src/features/transactions/steps/step-record.ts'

type Happening = 'done' | 'refused' | 'not-applied' | 'unknown' | 'invalid' | 'crash' | 'cancel'

const happening = fc.constantFrom<Happening>(
  'done',
  'done',
  'done',
  'refused',
  'not-applied',
  'unknown',
  'invalid',
  'crash',
  'cancel',
)

function planOf(before: number, after: number, pivot: boolean): SagaPlan {
  const run = (): void => {}
  const retry = { attemptsMax: 2, parkAfter: 3 }
  let plan = defineSaga('s', { version: 1 }) as ReturnType<typeof defineSaga>
  for (let index = 0; index < before; index += 1) {
    plan = plan.step(`b${index}`, { run, compensate: run, retry })
  }
  if (pivot) plan = plan.step('pivot', { run, pivot: true, retry })
  for (let index = 0; pivot && index < after; index += 1)
    plan = plan.step(`a${index}`, { run, retry })
  return plan
}

function endingOf(what: Happening): StepResult {
  if (what === 'done') return { kind: 'done', result: 1 }
  if (what === 'refused') return { kind: 'refused', reason: 'no' }
  const outcome = what === 'not-applied' || what === 'invalid' ? what : 'unknown'
  const error: StepError = { code: 'x', message: 'x', outcome }
  return { kind: 'failed', error, isFinal: what === 'invalid' }
}

/** Runs the course against a world that notes what really happened. */
function drive(plan: SagaPlan, script: readonly Happening[]) {
  const applied = new Set<number>()
  const undone: number[] = []
  const moves: string[] = []
  let state: SagaState = initialState(plan, {}, 0)
  let turnedAfterCommit = false
  for (let turn = 0; turn < 500; turn += 1) {
    const move = nextMove(plan, state)
    const what = script[turn] ?? 'done'
    if (move.kind === 'end')
      return { status: move.outcome.status, applied, undone, turnedAfterCommit }
    if (move.kind === 'park') {
      state = applyRetry(state)
      continue
    }
    moves.push(`${move.kind} ${move.index}`)
    state = recordIntent(state, move, turn)
    const committed = isPastPivot(plan, state)
    if (what === 'crash' || what === 'cancel') {
      if (move.kind === 'run') applied.add(move.index) // at worst
      state = resumeAfterTakeover(plan, state, turn)
      if (what === 'cancel') state = applyCancel(plan, state, { kind: 'cancelled', reason: 'x' })
    } else if (move.kind === 'run') {
      // Whatever its error says, the step may have failed halfway.
      if (what !== 'refused') applied.add(move.index)
      state = recordRunResult(plan, state, move.index, endingOf(what), turn)
    } else {
      if (what === 'done') undone.push(move.index)
      state = recordUndoResult(plan, state, move.index, endingOf(what), turn)
    }
    const pivotApplied = [...applied].some((index) => plan.steps[index]?.kind !== 'compensatable')
    if (committed && pivotApplied && state.direction === 'back') {
      turnedAfterCommit = true
    }
  }
  throw new Error(`it never ended: ${moves.slice(-10).join(', ')}`)
}

describe('the course of a saga', () => {
  it('SG-2, SG-3: what took effect or may have is undone in reverse unless all is done', async () => {
    await fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 4 }),
        fc.integer({ min: 0, max: 3 }),
        fc.boolean(),
        fc.array(happening, { maxLength: 60 }),
        (before, after, pivot, script) => {
          const plan = planOf(before, after, pivot)
          const { status, applied, undone, turnedAfterCommit } = drive(plan, script)
          expect(turnedAfterCommit).toBe(false)
          if (status === 'completed') {
            expect(applied.size).toBe(plan.steps.length)
            expect(undone).toEqual([])
            return
          }
          expect(undone).toEqual([...undone].sort((a, b) => b - a))
          const mustUndo = [...applied].filter((i) => plan.steps[i]?.kind === 'compensatable')
          expect(mustUndo.filter((index) => !undone.includes(index))).toEqual([])
        },
      ),
      { numRuns: 2_000, seed: 42 },
    )
  })
})
