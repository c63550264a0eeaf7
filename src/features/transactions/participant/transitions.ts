/**
 * What each operation of a participant does in each state of its marker. `locked-transition.ts` follows this table in the
 * user's transaction, and `batch-transition.ts` on a database that only runs batches.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { EffectState } from './batch-marker.ts'

export type Operation = 'apply' | 'confirm' | 'undo'

/** `new`: nothing has happened under this id. */
export type MarkerState = EffectState | 'new'

export type Transition =
  /** Runs the work and changes the marker. If the work refuses, the marker becomes `ifRefused`, or else the operation fails. */
  | { readonly action: 'work'; readonly to: EffectState; readonly ifRefused?: EffectState }
  /** An empty rollback: it runs `ifNotApplied` in place of the work, and leaves a tombstone that refuses a late `apply`. */
  | { readonly action: 'tombstone'; readonly to: EffectState }
  /** Changes nothing, and reports what the marker has recorded. */
  | { readonly action: 'replay' }
  /** No coordinator asks for both a confirm and a cancel, nor for a confirm without its try. */
  | { readonly action: 'reject' }

/** What the caller knows besides the marker. */
export interface Circumstances {
  /** An undo has an `ifNotApplied`, which must also run after a refusal. */
  readonly releases?: boolean
}

const replay: Transition = { action: 'replay' }
const reject: Transition = { action: 'reject' }
const tombstone: Transition = { action: 'tombstone', to: 'undone' }

type Cell = Transition | ((known: Circumstances) => Transition)

const table: Readonly<Record<Operation, Readonly<Record<MarkerState, Cell>>>> = {
  apply: {
    new: { action: 'work', to: 'applied', ifRefused: 'refused' },
    applied: replay,
    confirmed: replay,
    refused: replay,
    undone: replay,
  },
  confirm: {
    new: reject,
    applied: { action: 'work', to: 'confirmed' },
    confirmed: replay,
    refused: reject,
    undone: reject,
  },
  undo: {
    new: tombstone,
    applied: { action: 'work', to: 'undone' },
    confirmed: reject,
    refused: ({ releases }) => (releases ? tombstone : replay),
    undone: replay,
  },
}

export function transitionOf(
  operation: Operation,
  state: MarkerState,
  known: Circumstances = {},
): Transition {
  const cell = table[operation][state]
  return typeof cell === 'function' ? cell(known) : cell
}

export const participles: Readonly<Record<Operation, string>> = {
  apply: 'applied',
  confirm: 'confirmed',
  undo: 'undone',
}

/** The error of a `reject`. */
export function outOfOrderError(
  id: string,
  operation: Operation,
  state: MarkerState,
): InvalidArgumentError {
  const actual = state === 'new' ? 'was never applied' : `is ${state}`
  const message = `"${id}" ${actual}, so it cannot be ${participles[operation]}`
  return new InvalidArgumentError(message, { details: { id, state } })
}
