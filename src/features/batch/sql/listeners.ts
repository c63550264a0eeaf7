/**
 * Calls the listeners of `SqlEngine.query`. What one throws must not fail the statement. An engine has no node whose events could
 * carry it, so it becomes a warning of the process.
 */
import { asError } from '../../../core/errors/describe-error.ts'
import { guardedCall } from '../../../core/runtime/lifecycle/guarded-call.ts'

export function notify<Value>(listener: ((value: Value) => void) | undefined, value: Value): void {
  guardedCall(
    () => listener?.(value),
    (error) => process.emitWarning(asError(error)),
  )
}
