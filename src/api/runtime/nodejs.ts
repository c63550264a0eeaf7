export { isProduction } from '../../core/runtime/nodejs/environment.ts'
export {
  type NodeRuntime,
  type NodeRuntimeOptions,
  nodeRuntime,
} from '../../core/runtime/nodejs/node-runtime.ts'
export { diagnosticsChannels } from '../../core/runtime/nodejs/observers/diagnostics-channels.ts'
export { standardErrorEvents } from '../../core/runtime/nodejs/observers/standard-error.ts'
export { checkSqliteFile } from '../../core/runtime/nodejs/sqlite/sqlite-check.ts'
export {
  loadSqlite,
  type SqliteLibrary,
  sqliteLibraries,
} from '../../core/runtime/nodejs/sqlite/sqlite-library.ts'
export type { TaskFailed } from '../../core/runtime/nodejs/tasks.ts'
