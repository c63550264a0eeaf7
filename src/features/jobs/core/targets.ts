/**
 * The internals of each job and workflow, for the features that begin them: workflows, schedules and the outbox.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import type { Target } from './internal-types.ts'

/** Keyed by the object that `job()` or `workflow()` returned. */
export const targets: WeakMap<object, Target> = processWide('jobs.targets', () => new WeakMap())

/** @throws {InvalidArgumentError} it is neither a job nor a workflow. */
export function getTarget(subject: string, definition: unknown): Target {
  const target = targets.get(definition as object)
  if (target !== undefined) return target
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(definition)}; expected what job() or workflow() returns`,
  )
}
