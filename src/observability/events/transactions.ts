/**
 * The events of sagas, commit protocols and idempotency.
 */
import { debug, error, info, type Section, warn } from './description.ts'

export const commits: Section = {
  transactionEnded: debug('{name}: {id} ended[: {status}]'),
  transactionStepFailed: warn('{name}: step {step} of {id} failed[ to {phase}][: {error}]'),
  commitParked: error(
    '{name}: {id} is parked[ at step {step}][: {error}]; it waits for an operator',
  ),
  transactionMixed: error('{name}: {id} ended half done[: {reason}]; somebody must put that right'),
  transactionUnclaimable: warn(
    '{definition}: {waiting} transactions wait for a process that has this version of the definition',
  ),
  branchRecovered: info(
    '{name}: the prepared branch {branch} was left behind[, and is {status} now]',
  ),
  branchRecoveryFailed: warn(
    '{name}: could not look after prepared branches[: {error}]; tries again soon',
  ),
}

export const sagas: Section = {
  choreographyTimedOut: error(
    '{choreography}: {id} has not ended in time; it waits for an event or an operator',
  ),
  sagaBegun: debug('{saga}: {id} begun[, version {version}]'),
  sagaEnded: debug('{saga}: {id} ended[: {status}]'),
  sagaStepFailed: {
    ...warn(
      '{saga}: step {step} of {id} {ending|failed}[ on attempt {attempt}[ of {attemptsMax}]][: {error}][; {next}]',
    ),
    // The business said no: that is an answer, and no fault of the system.
    except: { field: 'ending', value: 'refused', level: 'info' },
  },
  sagaCompensationFailed: error(
    '{saga}: undoing step {step} of {id} {ending|failed}[ on attempt {attempt}[ of {attemptsMax}]][: {error}][; {next}]',
  ),
  sagaParked: error('{saga}: {id} is parked[ at step {step}][: {error}]; it waits for an operator'),
  sagaInterrupted: warn(
    '{saga}: work on {id} was interrupted[: {error}]; another process, or this one, goes on from its record',
  ),
  sagaUnclaimable: warn(
    '{definition}: {waiting} sagas wait for a process that has this version of the definition',
  ),
  idempotentTakeover: info('{name}: an earlier attempt did not end; a new one has begun'),
  decisionInterrupted: warn(
    'work on {key} was interrupted[: {error}]; another process, or this one, goes on from its record',
  ),
  decisionUnreadable: error('the record of {id} cannot be read; it waits for an operator'),
  dueDecisionsNotFound: warn('could not look for work that is due[: {error}]; looks again soon'),
  idempotentAttemptLost: warn(
    '{name}: this attempt took too long and another took over; its result is not used',
  ),
  afterCommitFailed: error(
    '{name}: the transaction has committed, but an afterCommit hook failed[: {error}]',
  ),
  answersNotForgotten: warn(
    '{name}: old answers in your database could not be forgotten[: {error}]; retrying',
  ),
}
