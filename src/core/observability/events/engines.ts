/**
 * The events of drivers and engines.
 */
import { error, info, type Section, warn } from './description.ts'

export const engines: Section = {
  registrySessionLost: warn(
    '{owner}: the registry session was lost[: {error}]; opening a new one and registering again',
  ),
  registrySessionFailed: warn(
    '{owner}: could not open a registry session[: {error}]; retrying, and other processes cannot discover it until then',
  ),
  registrationFailed: warn(
    'an entry[ ({entry})][ of {service}] could not be registered[: {error}]; retrying',
  ),
  sqlThreadDied: error(
    '{path}: the SQLite worker thread crashed[: {error}]; writes in flight have an unknown outcome, and a new thread starts',
  ),
  sqlHintsOff: warn(
    '{path}: other processes cannot notify this one[: {error}]; falling back to polling, which adds latency',
  ),
  storeEmptied: error(
    '{driver} has lost data of the namespace {namespace}; settings are stored again, but lost messages, records and locks are gone',
  ),
  storeBatchRefused: warn('{driver} refused a batch as too large: {error}; trying a smaller one'),
  serverSettingUnsafe: warn('{driver}[ at {server}]: {setting} is {found}[: {breaks}][; {change}]'),
  notificationsUnavailable: info(
    '{driver}: notifications do not arrive, as behind a pooler in transaction mode; polling every {pollMs}',
  ),
  migrationApplied: info('migration {migration} was applied'),
  migrationDelayed: warn('migration {migration} has not finished[: {error}][; {next}]'),
}
