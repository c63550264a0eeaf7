/**
 * The events of sagas, commit protocols and idempotency.
 */
import { debug, error, info, type Section, warn } from './description.ts'

export const commits: Section = {
  branchRequestFailed: warn(
    'branch {name}: a request[ to {operation}][ for {id}] failed[: {error}]',
  ),
  branchStillPrepared: warn(
    'branch {name}: {branch} has been prepared for at least {ageMs}; it keeps its locks until its coordinator ends it',
  ),
  rollbackRejected: warn(
    '{name}: the service of step {step} of {id} rejected the rollback with HTTP {status}, as it did every request before; the step counts as not applied',
  ),
  effectSkipped: warn(
    'participant {name}: {id} is already applied, so its work was skipped; unless this is a retry, give each effect its own id, as each() does',
  ),
  transactionEnded: debug('{name}: {id} ended[: {status}]'),
  transactionStepFailed: warn('{name}: step {step} of {id} failed[ to {phase}][: {error}]'),
  transactionStepDeferred: info('{name}: remote step {step} of {id} is still in progress'),
  commitParked: error('{name}: {id} is parked[ at step {step}][: {error}]; it needs an operator'),
  transactionMixed: error('{name}: {id} ended partly applied[: {reason}]; repair the data by hand'),
  branchNotRegistered: warn('{name}: a callee could not register a branch[: {error}]'),
  lateResultNotStored: warn(
    '{name}: a try of {id} returned a result that could not be stored for its cancel[: {error}]',
  ),
  transactionUnclaimable: warn(
    '{definition}: {waiting} transactions wait for a process that has this version of the definition',
  ),
  branchRecovered: info('{name}: the prepared branch {branch} was recovered[ and is now {status}]'),
  branchOrphaned: error(
    '{name}: no record owns the prepared branch {branch}[, which is {ageMs} old]; it holds its locks until its own coordinator or "holdfast transactions end-branch" ends it',
  ),
  branchRecoveryFailed: warn('{name}: could not recover prepared branches[: {error}]; retrying'),
}

export const sagas: Section = {
  choreographyTimedOut: error(
    '{choreography}: {id} timed out; it is parked until an ending event arrives or an operator ends it',
  ),
  sagaBegun: debug('{saga}: {id} started[, version {version}]'),
  sagaEnded: debug('{saga}: {id} ended[: {status}]'),
  sagaStepFailed: {
    ...warn(
      '{saga}: step {step} of {id} {ending|failed}[ on attempt {attempt}[ of {attemptsMax}]][: {error}][; {next}]',
    ),
    // A business refusal is a result, not a fault of the system.
    except: { field: 'ending', value: 'refused', level: 'info' },
  },
  sagaStepDeferred: info('{saga}: remote step {step} of {id} is still in progress'),
  sagaCompensationFailed: error(
    '{saga}: compensation of step {step} of {id} {ending|failed}[ on attempt {attempt}[ of {attemptsMax}]][: {error}][; {next}]',
  ),
  sagaParked: error('{saga}: {id} is parked[ at step {step}][: {error}]; it needs an operator'),
  sagaInterrupted: warn(
    '{saga}: work on {id} was interrupted[: {error}]; it will resume from its stored state',
  ),
  sagaUnclaimable: warn(
    '{definition}: {waiting} sagas wait for a process that has this version of the definition',
  ),
  idempotentTakeover: info('{name}: an earlier attempt failed or crashed; running the work again'),
  decisionInterrupted: warn(
    'work on {key} was interrupted[: {error}]; it will resume from its stored state',
  ),
  decisionUnreadable: error('the record of {id} cannot be read; it needs an operator'),
  dueDecisionsNotFound: warn('could not poll for due work[: {error}]; retrying'),
  idempotentAttemptLost: warn(
    '{name}: this attempt lost its key to another attempt; its result is discarded',
  ),
  afterCommitFailed: error(
    '{name}: the transaction has committed, but an afterCommit hook failed[: {error}]',
  ),
  answersNotForgotten: warn(
    '{name}: could not delete expired responses from your database[: {error}]; retrying',
  ),
}
