/**
 * The events of the node, policies and alerts.
 */
import { debug, error, info, recovery, type Section, warn } from './description.ts'

export const node: Section = {
  partStartFailed: error('{part} could not start[: {error}]; it does nothing until it is started'),
  partStopFailed: warn('{part} did not stop cleanly[: {error}]; the node continues to shut down'),
  drainExpired: warn(
    '{subject} still has work running[ ({running})] at the end of drainMs, and stops without it; finish or release it before stop(), or raise drainMs',
  ),
  overloadStarted: warn(
    '{queue} is overloaded and refuses calls[ of {key}], because {cause}; {running} run and {waiting} wait',
  ),
  storeOverloaded: warn(
    '{subject} is answering, but some calls have waited too long for it and were given up',
  ),
  nodeNotStarted: warn('node.start() was not called: [{waiting} ]will not run until it is'),
  workUnclaimed: error(
    'no process serves the {kind} {name}[: {count} due][, the oldest for {oldestMs}]. If a deploy has renamed or removed it, define it again until its work has ended, or end that work with holdfast work',
  ),
  workClaimed: recovery('the {kind} {name} has a process again, or no more due work'),
  unclaimedWorkNotChecked: warn(
    'the check for unclaimed work cannot reach {subject}[: {error}]; it is retried every minute',
  ),
  nodeDuplicated: warn(
    'another node of {namespace} in this process already runs {part}, perhaps with older code. If a framework evaluates the module again, pass singleton: true to holdfast(); if you want two nodes, pass singleton: false',
  ),
  definitionKept: warn(
    '{part} was defined again[ with another {difference}], but holds connections or replicated state, so its first definition stays until the process restarts',
  ),
  listenerFailed: error(
    'a listener of node.on({event}) threw[: {error}]; the other listeners were called',
  ),
  observerFailed: error(
    'an observer threw at {event}[: {error}]; the observed work is not affected',
  ),
  decryptionFailed: error('a stored value cannot be read[: {error}]; no handler gets it'),
  operatorActed: info('an operator ran {command}[ on {name}][: {action}][ {id}]'),
  operatorActionEnded: info(
    'an operator[ ({user})] asked to {action}[ {kind}][ {name}][ {id}]: {outcome}[, {applied} changed][: {error}]',
  ),
  operatorActionNotStored: error(
    '{action} is missing from the action log of the console[: {error}]',
  ),
  auditLogBroken: error('{name}: entry {brokenAt} of the audit log was changed or is missing'),
  optionUnknown: warn('an option is ignored[: {message}]'),
  listenerUnused: warn('a listener will not be called[: {message}]'),
  portFellBack: warn('a local file is used[: {message}]'),
  namespacesCollided: error(
    'the {kind} "{name}" is refused, because it would share its data with "{otherName}" of the namespace "{otherNamespace}"; give it another name',
  ),
  namespacesNotCompared: warn(
    'could not check whether another namespace shares rows with this one[: {error}]; the node continues',
  ),
  backgroundFailed: warn('{task} is failing[: {error}][; {next}]'),
  backgroundRecovered: recovery('{task} works again[ after {afterMs}]'),
  taskFailed: error('the background task {task} failed[: {error}]'),
  attemptFailed: warn(
    '[{policy}: ]attempt {attempt}[ of {attemptsMax}] failed[: {error}][; {next}]',
  ),
  retriesStopped: warn(
    '[{policy}: ]gave up after {attempts} attempts[ ({stoppedBy})][: {error}]; the caller gets the error',
  ),
  fallbackUsed: warn('[{policy}: ]the call failed[: {error}]; using its fallback'),
  fallbackFailed: warn(
    '[{policy}: ]the fallback failed, too[: {error}]; the caller gets the error of the call',
  ),
  circuitOpened: warn(
    '[{policy}: ]the circuit opened, because too many calls failed or were slow; calls are refused for {openMs}',
  ),
  circuitClosed: recovery('[{policy}: ]the circuit closed; calls are made again'),
  shardGuardMissing: warn(
    '{name}: the guard against misplaced writes could not be installed in "{database}" ({reason}); {remedy}',
  ),
  shardColumnTypesDiffered: warn(
    '{name}: the physical tables differ in the type of {column}, so a query of several gives their common type; finish the migration',
  ),
  shardCopyDiffered: warn(
    '{name}: {table} was written outside broadcast() and differs between "{source}" and "{database}"; a broadcast keeps the rows of "{source}"',
  ),
  shardReadRepeated: debug('{name}: a read runs again: {error}'),
  shardStatementRepeated: debug('{name}: a statement lost a conflict, and runs again: {error}'),
  shardSchemaFlagged: warn('{name}: check() reports {findings}: {problem}; {remedy}'),
  shardSchemaUnchecked: warn(
    '{name}: the start could not check the schema of "{database}"[: {error}]; call check() later',
  ),
  shardUniquenessLimited: warn('{name}: {problem}'),
  reshardingInterrupted: warn('{name}: an attempt to move buckets failed[: {error}]'),
  reshardingStalled: warn(
    '{name}: the resharding "{id}" has made no progress for {stalledMs}: {reason}',
  ),
  reshardingRowsUnlogged: warn(
    '{name}: each pause of the resharding compares all rows of the keys that were written in "{database}", because {reason}',
  ),
  reshardingUnclaimed: warn(
    '{name}: no process has taken the resharding "{id}"; call node.start() in one that has all its databases and tables',
  ),
  reshardingStandbysUnchecked: warn(
    '{name}: the resharding cannot see whether "{database}" has standbys, and a failover to one can lose moved rows; grant PROCESS, or list them in a readWriteSplit',
  ),
  reshardingEnded: info('{name}: the resharding has ended as {status}[: {reason}]'),
  shardMigrationProgressed: info(
    '{name}: a migration has run {done} of {total} statements in "{database}"[, on {table}]',
  ),
  shardMigrationBlocked: warn(
    '{name}: a migration is waiting for another, which holds the lock in "{database}"',
  ),
  shardMigrationSkipped: warn(
    '{name}: a migration has left out "{database}", which has none of the tables; create them with the option database of migrate()',
  ),
  shardMigrationInterrupted: warn(
    '{name}: a migration was interrupted and is incomplete in "{database}"; run the migrations again, which continues it',
  ),
  shardMigrationUnchecked: warn(
    '{name}: an interrupted migration could not be ruled out or completed[: {error}]; the next migration completes it',
  ),
  shardDdlUnchecked: warn(
    '{name}: a migration has run, but its result could not be checked[: {error}]; call check() and verify()',
  ),
  shardTablesLeft: warn(
    '{name}: other databases than the default one still have empty copies of its tables, because they could not be dropped[: {error}]; the next migration drops them',
  ),
  searchCopyLost: warn(
    '{index}: replica {copy} of shard {shard} failed[: {error}]; the other replicas answer until it has caught up',
  ),
  searchCopyRecovered: recovery('{index}: replica {copy} of shard {shard} has caught up'),
  searchRebuildStarted: info(
    '{index}: generation {generation} is being filled, while the previous one is searched',
  ),
  searchRebuilt: info(
    '{index}: generation {generation} is ready, after reading {documents} documents',
  ),
  searchRebuildRefused: error(
    '{index}: generation {generation} lacks {rows} of {total} documents because their rows could not be indexed, so the previous one is still searched; correct load or fields',
  ),
  searchGenerationDropped: info('{index}: generation {generation} was dropped'),
  searchGenerationUnfollowed: warn(
    '{index}: no process keeps generation {generation} in step with its table, so searches may be outdated',
  ),
  searchChangesLost: warn(
    '{index}: generation {generation} lacks changes that it had been given, as after a restore of its engine; every row is loaded again',
  ),
  searchDocumentIncomplete: warn(
    '{index}: the document {id} does not fit generation {generation}[: {error}]; it is found only by its other fields until you write it again',
  ),
  searchRowRejected: error(
    '{index}: the row {id} cannot be indexed[: {error}]; its document is missing or outdated until the row or the code is corrected',
  ),
  searchLoadFailed: warn(
    '{index}: load failed for {rows} rows, such as {id}[: {error}]; their documents may be outdated until a retry succeeds',
  ),
  ratesLost: warn(
    'the rate limit store is unavailable[: {error}]; until it recovers, each limiter follows its outage option',
  ),
  ratesFound: recovery(
    'the rate limit store has recovered; limits are counted across all processes again',
  ),
  ruleApplied: info('{target}: a dynamic rule sets {values}'),
  ruleRemoved: info("{target}: its dynamic rule has ended, and the code's values apply"),
  ruleNotApplied: warn(
    '{target}: this process cannot apply the dynamic rule for {name}[: {error}]; its other rules apply',
  ),
  rulesLost: warn(
    'the store has lost changes of the dynamic rules, so they no longer apply; set the overrides that you need again',
  ),
  drainIgnored: warn(
    '{service}: dynamic rules drain every instance, so they are ignored until another one can take the calls',
  ),
  configurationUnread: warn(
    '{name}: the configuration could not be read[: {error}]; keeping the last known value and retrying',
  ),
}

export const alerts: Section = {
  alertRaised: error('the alert {name} is raised[: {value} is above {above}][: {error}]'),
  alertCleared: recovery('the alert {name} is cleared[ at {value}]'),
  alertNotificationDelayed: warn(
    '{name}: the notification could not be stored[: {error}]; it is retried',
  ),
  alertNotificationDropped: error('{name}: a notification of this alert was dropped[: {error}]'),
  consoleAccessFailed: warn('allow of dashboard() threw[: {error}]; an open page was disconnected'),
  inspectorOpened: warn('an operator opened an inspector session[ for {forMs}]'),
  inspectorUsed: warn('the inspector runs[ at {file}:{line}][: {expression}]'),
  inspectorClosed: info('the inspector session has ended'),
}
