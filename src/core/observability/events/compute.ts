/**
 * The events of `holdfast/compute`: a part of the event catalogue.
 */
import { error, info, recovery, type Section, warn } from './description.ts'

const mapReduce: Section = {
  jobEnded: info('{name}: the job {id} ended[ after {tookMs}][, with {records} records]'),
  jobFailed: error('{name}: the job {id} failed[: {error}]; another run needs a new id'),
  jobProgressFailed: warn('{name}: the progress of the job {id} could not be written[: {error}]'),
  jobResumed: info('{name}: the job {id} resumes in this process, from its finished tasks'),
  recordsSkipped: warn(
    '{name}: the job {id} skipped {skipped} of its records[; the first is {file}:{line}][: {reason}]',
  ),
  sqlEngineReconnecting: warn('{name}: the job {id} reconnects to its running statement: {error}'),
  stragglerCopied: info(
    '{name}: task {task} of {stage} in the job {id} is slow; a second copy was sent',
  ),
  mapOutputLost: warn('{name}: the job {id} lost the output of {tasks} map tasks; they run again'),
}

const windows: Section = {
  aggregationFailed: warn(
    '{aggregation} has stopped[: {error}]; it resumes from its last checkpoint[ in {retryMs}]',
  ),
  eventsCameLate: warn(
    '{aggregation}: {count} events came after their window had closed; they are in its `late`',
  ),
  eventsMaybeSkipped: error(
    '{aggregation}: the broker has lost messages of partition {partition}, and their times do not show which are new; events up to position {position} may not be counted',
  ),
  eventsRejected: error(
    '{aggregation}: {count} events cannot be counted and are in its `rejected`[; the first is {id}][: {reason}]',
  ),
}

const workloads: Section = {
  copyPlaced: info('{name}: {copy} is placed on {agent}'),
  copyRetired: info('{name}: {copy} on {agent} drains[: {reason}]'),
  copyExited: warn('{name}: {copy} exited[ ({how})]; it is restarted'),
  copyLost: warn('{name}: {copy} was lost with {agent}; a replacement is placed'),
  copyRefused: error('{name}: {agent} does not run {copy}[: {reason}]'),
  agentLost: warn('the agent {name} lost its lease; its copies are placed elsewhere'),
  agentNameTaken: warn(
    'another process is the agent {name}; this one stands by until that one stops or its lease expires',
  ),
  updateStalled: warn(
    '{name}: the new revision has stalled[: {reason}]; it replaces no further copies',
  ),
  updateResumed: recovery('{name}: the new revision runs steadily now'),
  updateFinished: info('{name}: the rolling update has finished'),
  placementDelayed: warn('{name}: a copy cannot be placed yet[: {reason}]'),
  controllerDelayed: warn('the {kind} {name} could not finish a round[: {error}]; it is retried'),
  workloadScaled: info('{workload} is scaled from {from} to {to} copies[: {reason}]'),
  measurementMissed: warn(
    '{name}: {load} has no measurement[: {error}]; scaling down is suspended',
  ),
  measurementResumed: recovery('{name}: {load} has a measurement again'),
  copyRestarted: warn('{name}: {copy} on {agent} is restarted[: {reason}]'),
  copyMoved: warn('{name}: {copy} on {agent} is in a crash loop and is replaced[: {reason}]'),
  copyRecovered: info('{name}: the replacement {copy} runs steadily on {agent}'),
  failurePredicted: warn('{name}: {copy} on {agent} is replaced before it fails[: {reason}]'),
  workloadQuarantined: error('{name}: {copy} is quarantined until an operator acts[: {reason}]'),
}

export const computeSections: Readonly<Record<string, Section>> = {
  'MapReduce and learning': mapReduce,
  Windows: windows,
  Workloads: workloads,
}
