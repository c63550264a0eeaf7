export {
  checkSqliteFile,
  isProduction,
  type NodeRuntime,
  type SqliteLibrary,
  sqliteLibraries,
  type TaskFailed,
} from '../../../../runtime/nodejs/index.ts'
export {
  loadSqlite,
  type NodeRuntimeOptions,
  nodeRuntime,
  type SqliteLibraryName,
} from '../../../features/node-runtime.ts'
