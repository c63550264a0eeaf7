/**
 * The events of drivers and engines.
 */
import { error, info, type Section, warn } from './description.ts'

export const engines: Section = {
  registrySessionLost: warn(
    '{owner}: the session in the registry was lost[: {error}]; opens another and registers again',
  ),
  registrySessionFailed: warn(
    '{owner}: no session in the registry[: {error}]; tries again, and others do not see it meanwhile',
  ),
  registrationFailed: warn('{entry} could not be registered[: {error}]; tries again'),
  sqlThreadDied: error(
    '{path}: the thread of this file died[: {error}]; what was being written may have happened, a new thread starts',
  ),
  sqlHintsOff: warn(
    '{path}: other processes cannot wake this one[: {error}]; it looks by itself, which is slower',
  ),
  sqlSharingOff: warn(
    '{path}: no other process may open this file[: {error}]; a newer SQLite could share it',
  ),
  migrationApplied: info('migration {migration} was applied'),
  migrationDelayed: warn('migration {migration} has not finished[: {error}][; {next}]'),
}
