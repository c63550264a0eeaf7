/**
 * What every viewer of the console may see of a saga's step or a commit's branch. It has no input and no result.
 */

export interface StepSummary {
  readonly name: string
  readonly status: string
  readonly attempts: number
  readonly address?: string | undefined
  readonly doubt?: boolean | undefined
  readonly startedAtMs?: number | undefined
  readonly endedAtMs?: number | undefined
  readonly undoStartedAtMs?: number | undefined
  readonly undoEndedAtMs?: number | undefined
  readonly error?: { readonly code: string; readonly message: string } | undefined
}

export function toStepSummary(step: StepSummary): StepSummary {
  const { name, status, attempts, address, doubt, error } = step
  const { startedAtMs, endedAtMs, undoStartedAtMs, undoEndedAtMs } = step
  return {
    name,
    status,
    attempts,
    address,
    doubt,
    startedAtMs,
    endedAtMs,
    undoStartedAtMs,
    undoEndedAtMs,
    error: error && { code: error.code, message: error.message },
  }
}
