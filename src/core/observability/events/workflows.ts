/**
 * The events of workflows.
 */
import { debug, error, info, type Section, warn } from './description.ts'

export const workflows: Section = {
  workflowEnded: {
    ...debug('{workflow}: {id} ended[: {status}][: {error}]'),
    except: { field: 'status', value: 'failed', level: 'warn' },
  },
  workflowStepFailed: {
    ...warn(
      '{workflow}: step {step} of {id} {ending|failed}[ on attempt {attempt}[ of {attemptsMax}]][: {error}][; {next}]',
    ),
    except: { field: 'ending', value: 'refused', level: 'info' },
  },
  workflowStepInterrupted: warn(
    '{workflow}: step {step} of {id} may have been running when its process was lost; its outcome is unknown',
  ),
  workflowCompensationFailed: error(
    '{workflow}: compensation of step {step} of {id} {ending|failed}[ on attempt {attempt}[ of {attemptsMax}]][: {error}][; {next}]',
  ),
  workflowParked: error('{workflow}: {id} is parked[ at step {step}][: {reason}]'),
  workflowUnparked: info(
    '{workflow}: {id} was parked, and continues because the code now fits its history',
  ),
  workflowDeadlocked: error(
    '{workflow}: {id} is in a deadlock over the key {cycle}; cancel one of these runs, or force one if all are compensating',
  ),
  workflowSectionUnfinished: warn(
    '{workflow}: {id} completed before its flow.exclusive() for {key} had ended, and the rest of that did not run; await it, or abort it with its option "signal"',
  ),
  workflowSignalsUnread: warn(
    '{workflow}: {id} ended without reading {count} of its signals; the first is {signal}',
  ),
  workflowCompensationsLeft: warn(
    '{workflow}: {id} does not compensate {count} of its steps, because a fork or its original may rely on them; the first is {step}',
  ),
  workflowOperated: info('{workflow}: an operator called {command} on {id}'),
  workflowResumeRefused: warn('{workflow}: a bulk command skipped {id}: {reason}'),
  workflowChildrenNotChecked: warn(
    '{workflow}: lost {id} and could not check its children[: {error}]; if you have forced the run, force it again',
  ),
  workflowVersionMissing: warn(
    '{workflow}: {id} needs version {version}, which this process does not define; it waits for a process that does',
  ),
  workflowUnreadable: error(
    '{workflow}: this process cannot read {id}[: {error}]; it waits for a process that can',
  ),
  workflowAwaitedOutsideStep: warn(
    '{workflow}: {id} awaited something that is not a flow call, which every replay repeats; move it into flow.step()',
  ),
  workflowContinuedAfterSuspension: error(
    '{workflow}: {id} awaited something that is not a flow call while it was suspended, and what followed was dropped; move it into flow.step()',
  ),
  workflowValueDropped: warn(
    '{workflow}: {id} could not store {what}[: {error}]; the run goes on without it',
  ),
  workflowStoreFailed: warn('{workflow}: a call of the store for {id} failed[: {error}][; {next}]'),
  workflowNotesNotPurged: warn(
    '{workflow}: could not delete old rows of holdfast_workflow_step from your database[: {error}]; retrying later',
  ),
}
