/**
 * Writes a message in the user's transaction, provided that a relay reads that database.
 *
 * The user's transaction may belong to another database than the node's, where the message would stay for ever. Two facts
 * identify a database. Its *stored id* is a random value in `holdfast_database`, which a copy of the database has too. Its
 * *location* names the server and the database (`database-location.ts`). A write is checked with both:
 * 1. Once `load` has run, the insert adds no row unless the stored id matches, and the write fails.
 * 2. On MySQL, which has no `RETURNING`, the insert also requires the node's location, so that the usual case takes one
 *    statement. If it adds no row, it is repeated without that condition (`isRepeat`).
 * 3. Otherwise the location is read with or after the insert, and `identity.require` compares it. Another location is accepted
 *    if a relay of this outbox has registered there, as in a tenant's database. If not, the row is deleted and the write fails.
 *    A process without `load` and without a named database has nothing to compare, and skips this.
 */
import { outcomeOf } from '../../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type {
  SqlDialect,
  Transaction,
  TransactionPart,
} from '../../../../core/ports/transaction.ts'
import { hasTable } from '../../../../core/runtime/migrations/sql-target.ts'
import { locationSql } from '../../../../core/runtime/text/database-location.ts'
import {
  createDatabaseIdentity,
  readLocation,
} from '../../../../core/sql/database-identity/database-identity.ts'
import {
  loadStoredId,
  otherDatabaseError,
  type StoredId,
} from '../../../../core/sql/database-identity/stored-id.ts'
import { join } from '../../../../core/sql/join/join.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { statementRunner } from '../../../../core/sql/join/statement-runner.ts'
import { wakeUpColumns } from '../commit-trigger.ts'
import { deleteNewRow, insertRow, type NewRow } from '../outbox-table.ts'
import { hasOwnRelay, registerRelay } from './relay-registration.ts'

export interface RowWriterOptions {
  readonly name: string
  readonly path: string
  open(): Promise<DatabaseStore>
  /** Without one, a process that is never started has nothing to compare. */
  readonly hasNamedDatabase: boolean
  readonly schema: string | undefined
  /** Whether a commit on Postgres notifies the relay. */
  readonly notifies: boolean
  readonly signal: AbortSignal
}

export interface RowWriter {
  /** Reads the identity of the node's database, whose tables exist. @returns its stored id. */
  load(database: DatabaseStore): Promise<StoredId>
  /** Records that the node's database has a relay of this outbox. */
  registerRelay(database: DatabaseStore): Promise<void>
  /**
   * @param onInsert gets the id of the transaction, if `notifies`.
   * @returns a promise only if the transaction is asynchronous.
   */
  write(tx: Transaction, row: NewRow, onInsert: (id: unknown) => void): void | Promise<void>
  /** Deletes a row that this transaction has written. */
  undo(tx: Transaction, row: NewRow): void | Promise<void>
}

const tenantAdvice =
  "In a tenant's database, a relay must have started once, and the account must be allowed to read holdfast_database"

export function createRowWriter(node: HoldfastNode, options: RowWriterOptions): RowWriter {
  const { name, path, open, hasNamedDatabase, schema, notifies, signal } = options
  const subject = `outbox "${name}"`
  const consequence = `so the ${subject} would never send this message`
  /** Only a loaded id is checked in the insert: a process that is never started may have no other grant than INSERT. */
  let stored: StoredId | undefined
  /** The stored id of the node's database in a process that has not run `load`. Only `hasOwnRelay` uses it. */
  let ownId: string | undefined
  let mayReadId = true
  const identity = createDatabaseIdentity(node, {
    subject,
    table: 'holdfast_outbox',
    open,
    onRead: readOwnId,
  })

  async function readOwnId(database: DatabaseStore): Promise<void> {
    if (stored !== undefined || ownId !== undefined || !mayReadId) return
    try {
      if (!(await hasTable(database, 'holdfast_database'))) return
      const text = 'SELECT id FROM holdfast_database WHERE one = 1'
      const [row] = (await database.run({ text, values: [] })).rows
      ownId = row && textOf(row.id)
    } catch (error) {
      if (outcomeOf(error) !== 'invalid') throw error
      mayReadId = false
    }
  }

  function write(
    tx: Transaction,
    row: NewRow,
    onInsert: (id: unknown) => void,
    isRepeat = false,
  ): void | Promise<void> {
    const { dialect } = statementRunner(tx)
    const condition = dialect === 'mysql' && !isRepeat ? identity.mysqlCondition() : undefined
    let location: string | undefined

    /** @returns `false` if the write must be repeated without `condition`. It sets `location` if that remains to be checked. */
    function* insert(): TransactionPart<boolean> {
      const expected = stored
      const { text, values } = insertRow(path, row, { id: expected?.id, condition, dialect })
      const { changed, rows } = yield { text: text + returning(dialect), values }
      if (changed === 0 && condition !== undefined) return false
      if (changed === 0 && expected !== undefined) throw expected.mismatch(consequence)
      onInsert(rows[0]?.transaction)
      if (condition !== undefined || (expected === undefined && !hasNamedDatabase)) return true
      location = dialect === 'postgres' ? textOf(rows[0]?.location) : yield* readLocation(dialect)
      return true
    }

    function check(isInserted: boolean): void | Promise<void> {
      // A new `join` checks again that the transaction is open.
      if (!isInserted) return write(tx, row, onInsert, true)
      if (location === undefined) return
      const found = location
      return identity.require(tx, {
        dialect,
        location: found,
        isServed: (own) =>
          hasOwnRelay(node, { dialect, path, found, own, ownId: stored?.id ?? ownId }),
        undo: () => deleteNewRow(path, row),
        refusal: () => otherDatabaseError(dialect, `${consequence}. ${tenantAdvice}`),
      })
    }

    const inserted: boolean | Promise<boolean> = join(tx, insert, schema)
    return typeof inserted === 'boolean' ? check(inserted) : inserted.then(check)
  }

  function returning(dialect: SqlDialect): string {
    if (dialect !== 'postgres') return ''
    const location = `${locationSql(dialect, 'holdfast_outbox')} AS location`
    return ` RETURNING ${notifies ? `${wakeUpColumns}, ` : ''}${location}`
  }

  return {
    async load(database) {
      stored = await loadStoredId(node, database, signal)
      await identity.locate()
      return stored
    },
    async registerRelay(database) {
      const location = identity.location()
      if (location !== undefined) await registerRelay(node, database, path, location)
    },
    write,
    undo: (tx, row) => join(tx, () => deleteNewRow(path, row), schema),
  }
}
