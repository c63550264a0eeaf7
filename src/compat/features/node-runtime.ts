/**
 * Parts of `holdfast/runtime/node` that differ from `holdfast/runtime/nodejs`.
 */
import {
  type NodeRuntimeOptions as CurrentOptions,
  nodeRuntime as currentRuntime,
  type NodeRuntime,
} from '../../runtime/nodejs/node-runtime.ts'
import {
  type SqliteLibraryName as CurrentName,
  loadSqlite as currentLoad,
  type SqliteLibrary,
} from '../../runtime/nodejs/sqlite/sqlite-library.ts'
import { currentObserver, type Observer } from '../observer.ts'

/** @deprecated Use `holdfast/runtime/nodejs`. */
export type SqliteLibraryName = CurrentName | 'better-sqlite3' | 'libsql'

/** @deprecated Use `holdfast/runtime/nodejs`. */
export interface NodeRuntimeOptions extends Omit<CurrentOptions, 'observer'> {
  readonly observer?: Observer
}

/** @deprecated Use `nodeRuntime` of `holdfast/runtime/nodejs`. */
export function nodeRuntime(options: NodeRuntimeOptions = {}): NodeRuntime {
  return currentRuntime({ ...options, observer: currentObserver(options.observer) })
}

/**
 * `better-sqlite3` and `libsql` stand for the library that comes with the package.
 * @deprecated Use `loadSqlite` of `holdfast/runtime/nodejs`.
 */
export function loadSqlite(candidates?: readonly SqliteLibraryName[]): SqliteLibrary {
  return currentLoad(
    candidates?.map((name) =>
      name === 'better-sqlite3' || name === 'libsql' ? '@photostructure/sqlite' : name,
    ),
  )
}
