/**
 * The connection of `node:sqlite`, adapted to `SyncDatabase`.
 */
import type * as NodeSqlite from 'node:sqlite'
import { errorMessage } from '../../../errors/describe-error.ts'
import type { SqlRow, SqlValue } from '../../sql.ts'
import {
  SqliteFailure,
  type SyncDatabase,
  type SyncStatement,
  sqliteCodes,
} from '../../sqlite/sqlite.ts'
import { hasReturningClause, verbOf } from '../../text/sql-text.ts'
import { createPrivateFile } from '../private-files.ts'

/** The part of a statement that is used, with the types of Holdfast's values. */
interface Statement {
  setReadBigInts(on: boolean): void
  all(...parameters: readonly SqlValue[]): SqlRow[]
  run(...parameters: readonly SqlValue[]): { readonly changes: number | bigint }
}

export function syncDatabase(library: typeof NodeSqlite, path: string): SyncDatabase {
  const database = connect(library, path)
  /** Prepared late, because that reads the file, and the settings of the connection come first. */
  let counts: Statement | undefined

  /** `changes()` keeps its value over statements that change nothing, hence the total beside it. */
  function countChanges(work: () => readonly SqlRow[]): ReturnType<SyncStatement['run']> {
    counts ??= database.prepare('SELECT total_changes() t, changes() c')
    const before = counts.all()[0]?.t
    const rows = work()
    const after = counts.all()[0]
    return { rows, changes: after?.t === before ? 0 : Number(after?.c) }
  }

  function statement(sql: string): SyncStatement {
    const prepared: Statement = translateErrors(() => database.prepare(sql))
    prepared.setReadBigInts(true)
    const run = {
      read: (values) => ({ rows: prepared.all(...values), changes: 0 }),
      write: (values) => ({ rows: [], changes: Number(prepared.run(...values).changes) }),
      returning(values) {
        const rows = prepared.all(...values)
        return { rows, changes: rows.length }
      },
      other: (values) => countChanges(() => prepared.all(...values)),
    } satisfies Record<StatementKind, SyncStatement['run']>
    const runKind = run[classifyStatement(sql)]
    return { run: (values) => translateErrors(() => runKind(values)) }
  }

  return {
    exec: (sql) => translateErrors(() => database.exec(sql)),
    prepare: statement,
    close() {
      if (database.isOpen) translateErrors(() => database.close())
    },
  }
}

function connect(library: typeof NodeSqlite, path: string): NodeSqlite.DatabaseSync {
  try {
    // SQLite gives the log and the shared memory the mode of this file.
    if (path !== ':memory:') createPrivateFile(path)
    return new library.DatabaseSync(path)
  } catch (cause) {
    const message = `unable to open "${path}": ${errorMessage(cause)}`
    throw new SqliteFailure(sqliteCodes.cannotOpen, message, { cause })
  }
}

type StatementKind = 'read' | 'write' | 'returning' | 'other'

/** Counting changes costs two more statements, so it is done only where the verb does not show the kind. */
function classifyStatement(sql: string): StatementKind {
  const verb = verbOf(sql)
  if (verb === 'select' || verb === 'values' || verb === 'pragma') return 'read'
  if (!['insert', 'update', 'delete', 'replace'].includes(verb)) return 'other'
  return hasReturningClause(sql, 'sqlite') ? 'returning' : 'write'
}

function translateErrors<Value>(work: () => Value): Value {
  try {
    return work()
  } catch (cause) {
    const { code, errcode } = cause as { readonly code?: unknown; readonly errcode?: number }
    if (code !== 'ERR_SQLITE_ERROR') throw cause
    const message = errorMessage(cause)
    const resultCode = errcode ?? codesByMessage[message] ?? sqliteCodes.error
    throw new SqliteFailure(resultCode, message, { cause })
  }
}

/** Deno's `exec` throws without a result code. These are the messages of `sqlite3_errstr` for the codes that matter here. */
const codesByMessage: Readonly<Record<string, number>> = {
  'database is locked': sqliteCodes.busy,
  'database table is locked': sqliteCodes.locked,
  'out of memory': sqliteCodes.noMemory,
  // An extended code, because the primary one means that a read batch tried to write.
  'attempt to write a readonly database': sqliteCodes.readOnly | 0x100,
  'disk I/O error': sqliteCodes.ioError,
  'database disk image is malformed': sqliteCodes.corrupt,
  'database or disk is full': sqliteCodes.full,
  'unable to open database file': sqliteCodes.cannotOpen,
  'locking protocol': sqliteCodes.protocol,
  'database schema has changed': sqliteCodes.schema,
  'file is not a database': sqliteCodes.notDatabase,
}
