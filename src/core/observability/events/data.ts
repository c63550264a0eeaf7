/**
 * The events of caches, sessions, replicas, backups, projections and logs.
 */
import { debug, error, info, recovery, type Section, warn } from './description.ts'

export const eventSourcing: Section = {
  aggregateSnapshotFailed: warn(
    '{aggregate}: the snapshot of {key} failed[: {error}]; its events are replayed',
  ),
  projectionFailed: warn('{projection}: events were not applied[: {error}][; {next}]'),
  projectionBlocked: error(
    '{projection}: command {id} of {key} failed[: {error}]; later events are blocked',
  ),
  crashLoopPaused: error(
    '{task}: {crashes} processes crashed at the same position[, in {suspect}]; nothing is skipped, and the next attempt is in {pauseMs}',
  ),
  projectionVersionDiffered: warn(
    '{projection}: the read model has version {stored}, so this process of version {version} applies no events; it rebuilds the read model once no process of a higher version runs',
  ),
  projectionStalled: warn(
    '{projection}: the read model has not moved for {stalledMs}; command {id} of {key} has waited for {lagMs}',
  ),
  projectionKeyParked: error(
    '{projection}: command {id} of {key} failed[: {error}]; that key is parked, and the others continue',
  ),
  projectionKeyResumed: info('{projection}: the parked key {key} has caught up'),
  projectionErasureIncomplete: warn(
    '{projection}: {key} of {aggregate} was erased, but its rows may remain in {tables}, which the projection no longer writes; drop those tables',
  ),
  projectionTablesRetired: warn(
    '{projection} no longer writes {tables}; those tables keep their rows and get no erasures, so drop them unless you need them',
  ),
  projectionRebuildAbandoned: warn(
    '{projection}: no process continues the rebuild in version {version}, so {tables} was dropped; the next rebuild starts from the beginning',
  ),
  projectionRebuildProgressed: info(
    '{projection}: the rebuild in version {version} is at {percent} %',
  ),
  projectionRebuildDelayed: warn('{projection}: the rebuild is delayed[: {error}][; {next}]'),
  projectionObjectsDropped: warn(
    '{projection}: the rebuild dropped {objects}; add them to tables if they are still needed',
  ),
  projectionRebuilt: info('{projection} was rebuilt in version {version}'),
}

export const logs: Section = {
  logCollectionPaused: warn('{name}: lines wait in their files[: {error}][; {next}]'),
  logFileUnreadable: warn('{name}: cannot read {path}[: {error}]; it is tried again'),
  logFileLost: error('{name}: {path} vanished with {bytes} bytes that may not be stored'),
  logFileVanished: warn(
    '{name}: {path} was deleted or truncated, and no copy of its end was found; lines behind byte {position} are lost, if it had any',
  ),
  logFileSkipped: warn('{name}: {path} is not collected: {reason}'),
  logPatternUnmatched: warn(
    '{name}: no file matches {pattern}; files that appear later are collected',
  ),
  logLineGarbled: warn(
    '{name}: the line at byte {position} of {path} is not {encoding}, and is stored with wrong characters; set the option encoding to that of the file',
  ),
  logLineRefused: error(
    '{name}: OTLP refused the line at byte {position} of {path}[: {reason}]; dropped',
  ),
  logLinesRejected: error(
    '{name}: OTLP rejected {count} of the {lines} lines from byte {position} of {path}[: {reason}]; dropped',
  ),
  logReceiverWarned: warn('{name}: the OTLP receiver accepted the lines with a warning: {reason}'),
  logRetentionFailed: warn('{name}: old lines were not deleted[: {error}]; it is tried again'),
}

export const sessions: Section = {
  sessionRefused: {
    ...debug('{name}: a session id was rejected as {reason}; the request has no session'),
    except: { field: 'reason', value: 'replayed', level: 'warn' },
  },
}

export const storeAdapters: Section = {
  keyvCallRefused: warn('{name}: a call of Keyv was refused[: {error}]'),
  sessionStoreFailed: warn('{name}: a call of the session store failed[: {error}]'),
  broadcastsDropped: error(
    '{name}: {messages} messages were not sent to the other Socket.IO servers[: {error}]',
  ),
  broadcastsMissed: error(
    '{name}: {batches} batches of messages from another Socket.IO server were gone before this one read them',
  ),
  broadcastListenerFailed: error(
    '{name}: a listener threw on a message from another Socket.IO server[: {error}]',
  ),
}

export const backups: Section = {
  backupTaken: info('{name}: base backup {generation} is complete[ and restores from {since} on]'),
  backupVerified: info('{name}: a restore drill verified the backup[ to {reached}]'),
  backupRestored: info('{name}: the backup was restored[ to {reached}]'),
  backupConfigMissing: warn(
    '{name}: the backup lacks {files}, so the restore wrote minimal ones for local connections; put your own configuration back',
  ),
  backupExpired: info('{name}: base backup {generation} and its log were deleted'),
  backupInterrupted: warn(
    '{name}: the backup has a gap; no time between {after} and {before} can be restored',
  ),
  backupUnbounded: warn('{name}: if the backup stops, the log fills the disk; set {setting}'),
  backupTablesUnlogged: warn(
    '{name}: a restore leaves unlogged tables empty: {tables} ({count} in all); make them logged, or list them in unloggedTables',
  ),
  backupFailed: error('{name}: the step {step} of the backup failed[: {error}]; retrying'),
}

export const replicas: Section = {
  primaryChanged: warn('{name}: the primary moved from {from} to {to}; transactions follow it'),
  failoverDelayed: error('{name}: a step of the failover failed[: {error}]; retrying'),
  serverRejoinStarted: warn('{name}: {server} cannot follow {primary}, and is being rewound'),
  serverRejoinFailed: error(
    '{name}: {server} could not be rewound[: {error}]; retrying in {retryMs}',
  ),
  serverDiverged: error(
    '{name}: {server} cannot follow {primary}; run pg_rewind on it, or recreate it from the primary',
  ),
  standbyStalled: error(
    '{name}: {server} does not stream from the primary[: {error}]; read its server log, and recreate it if the WAL that it needs is gone',
  ),
  standbyResumed: recovery('{name}: {server} streams from the primary again'),
  logicalSlotsLost: warn(
    '{name}: the new primary {to} lacks the logical replication slots {slots} of {from}; create them again, and resynchronize their consumers',
  ),
  serverLost: warn('{name}: {server} fails its health check[: {error}]; the checks continue'),
  serverFound: recovery('{name}: {server} passes its health check again'),
  replicaCaughtUp: recovery('{name}: {server} has caught up, and gets reads again'),
  replicaLagged: warn('{name}: {server} lags by more than {lagMaxMs}; it gets no reads'),
}

export const caches: Section = {
  cacheLost: warn(
    '{cache}: its store does not answer[ (server {server})][: {error}]; each process loads from the source',
  ),
  cacheFound: recovery('{cache}: its store answers again[ (server {server})]'),
  cacheWriteFailed: warn(
    '{cache}: a write to its store failed[: {error}]; new values are not shared, and removals are retried',
  ),
  cacheWriteRecovered: recovery('{cache}: its store accepts writes again'),
  cacheValueRefused: warn(
    '{cache}: a value cannot be cached or decoded[: {error}]; it is loaded from the source',
  ),
  cacheLoadAbandoned: warn(
    '{cache}: a load ignores its signal, and lost its slot after {afterMs}; give its client a timeout',
  ),
  cacheRefreshFailed: warn('{cache}: a load failed[: {error}]; the stale value is served'),
  tableTriggersMissing: error('{name}: changes of the table {table} may go unnoticed[: {error}]'),
  tableTriggersIncomplete: warn(
    '{name}: the triggers of {table} miss {missedWrites}; restart a process that may install them, or run the statements in this event',
  ),
  tableChangesReset: warn(
    '{name}: {table}, its triggers or its partitions have changed, so its caches and groups get a reset',
  ),
  tableChangesSkipped: info(
    '{name}: {follower} is far behind or gets no changes, so it reads the source and is cleared afterwards',
  ),
  tableUnfollowed: warn(
    '{name}: no process has followed the table {table} for an hour, and its changes pile up; start a follower, or run: {removal}',
  ),
  cacheFollowsFailed: error(
    '{cache}: a function in follows failed[: {error}]; the whole cache is cleared instead',
  ),
  cacheRelayFailed: warn('{cache}: invalidations wait in the outbox[: {error}]; retrying'),
  cacheSaveParked: error(
    '{cache}: {crashes} processes crashed while saving {key}; it stays in the journal, and is retried hourly or when it is set',
  ),
  cacheSaveFailed: error('{cache}: a save[ of {key}] failed[: {error}]; it stays in the journal'),
}
