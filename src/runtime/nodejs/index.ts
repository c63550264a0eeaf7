export { isProduction } from './environment.ts'
export { type NodeRuntime, type NodeRuntimeOptions, nodeRuntime } from './node-runtime.ts'
export { diagnosticsChannels } from './observers/diagnostics-channels.ts'
export { standardErrorEvents } from './observers/standard-error.ts'
export { checkSqliteFile } from './sqlite/sqlite-check.ts'
export {
  loadSqlite,
  type SqliteLibrary,
  type SqliteLibraryName,
  sqliteLibraries,
} from './sqlite/sqlite-library.ts'
export type { TaskFailed } from './tasks.ts'
