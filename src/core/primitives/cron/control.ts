/**
 * Pausing, resuming and triggering a schedule, for the console and for code.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { advancePosition, type Position } from './clock-gaps.ts'

export type ControlAction = 'pause' | 'resume' | 'run-now'

/** The fields of a record that these actions set. */
export interface Control extends Position {
  readonly isPaused?: boolean | undefined
  readonly requestedAtMs?: number | undefined
}

/**
 * Applies a `ControlAction`, and ignores any other. Runs that were missed during a pause are skipped.
 * @returns `undefined` if nothing changes.
 */
export function applyControl<State extends Control>(
  state: State,
  action: string,
  nowMs: number,
): State | undefined {
  const { isPaused, requestedAtMs } = state
  if (action === 'pause' && (!isPaused || requestedAtMs !== undefined))
    return { ...state, isPaused: true, requestedAtMs: undefined }
  if (action === 'resume' && isPaused)
    return { ...state, isPaused: undefined, ...advancePosition(state, nowMs, nowMs) }
  if (action === 'run-now' && requestedAtMs === undefined) return { ...state, requestedAtMs: nowMs }
  return undefined
}

/** The `pause` of a job takes `forMs`. Ignoring that here would pause a schedule for ever. */
export function refuseTimedPause(subject: string, options: unknown): void {
  if (!('forMs' in Object(options))) return
  throw new InvalidArgumentError(
    `pause() of ${subject} takes no forMs; call resume, or give the schedule a startAtMs`,
  )
}
