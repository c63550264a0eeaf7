/**
 * One connection of a read-write split's pool. Reads borrow a connection of a replica. Everything else runs unchanged on the
 * primary, whose connection the session keeps while that has a transaction, a lock or other state.
 *
 * The session is in one of two states. Without `#held` it has no connection: a read may go to a replica, and the values of a SET
 * are recorded in `#settings`, which are applied to each connection that it borrows. With `#held`, every statement runs on that
 * connection:
 *
 *     SELECT …    on a replica
 *     BEGIN       takes a connection of the primary, and keeps it
 *     SELECT …    on that connection
 *     COMMIT      restores the connection's settings, and returns it to its pool
 *
 * Between statements, `#held` is set only if it is in a transaction, is stateful, or has locks. Where the text leaves a doubt,
 * the session keeps the connection, because returning it too early would pass its state to another caller. `statement-kind.ts`
 * defines the kinds of statements.
 */
import { ClosedError, outcomeOf } from '../../../core/errors/errors.ts'
import type { DatabaseSession } from '../../../core/ports/transaction.ts'
import { shardError } from '../database/shard.ts'
import { type MysqlResult, sqlClients } from '../sql/pool/clients.ts'
import {
  applySettings,
  changesOfSet,
  evaluateSettings,
  noSettings,
  queryWithSettings,
  type Settings,
  withSettings,
} from '../sql/pool/settings.ts'
import type { PoolSession, SqlRequest, SqlResult } from '../sql/pool/types.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import { loadParser } from '../sql/syntax/parser.ts'
import type { Parse, ParsedStatement } from '../sql/syntax/tree.ts'
import type { ReplicaReads } from './replica-reads.ts'
import { kindOf, kindOfCommand, type StatementKind } from './statement-kind.ts'
import type { Views } from './views.ts'

interface Held extends DatabaseSession<unknown> {
  /** Undoes the session's settings. Absent until they have been applied. */
  restore?: () => Promise<unknown>
  isInTransaction: boolean
  /** Whether it has state whose end the session cannot see, such as a temporary table. Once set, it is never cleared. */
  isStateful: boolean
  /** The number of advisory locks that it has taken and not released. */
  locks: number
}

const readOnly: Settings = new Map([['transaction_read_only', "'on'"]])
const readOnlyViolation = '25006'

export class SplitSession implements PoolSession {
  readonly #reads: ReplicaReads
  readonly #engine: 'postgres' | 'mysql'
  readonly #allowsStale: boolean
  readonly #views: Views
  readonly #closed = new AbortController()
  #parse: Parse | undefined
  #settings: Settings = noSettings
  #held: Held | undefined
  /** The result of SHOW WARNINGS, if the last statement was a write on MySQL that succeeded. */
  #warnings: SqlResult | 'none' | undefined

  constructor(reads: ReplicaReads, views: Views, readYourWrites: boolean) {
    this.#views = views
    this.#reads = reads
    this.#engine = reads.primary.dialect === 'postgres' ? 'postgres' : 'mysql'
    this.#allowsStale = !readYourWrites
  }

  get status(): PoolSession['status'] {
    return this.#held?.isInTransaction ? 'transaction' : 'idle'
  }

  readonly execute = async (request: SqlRequest): Promise<SqlResult> => {
    if (this.#warnings && !this.#held && /^\s*show\s+warnings[\s;]*$/i.test(request.text)) {
      if (this.#warnings !== 'none') return this.#warnings
      return this.#onPrimary(({ tx }) =>
        this.#send(tx, { ...request, text: 'SHOW WARNINGS LIMIT 0' }),
      )
    }
    this.#warnings = undefined
    this.#parse ??= await loadParser(this.#engine)
    const statements = orUndefined(() => this.#parse?.(request.text))
    const kinds = statements?.map(kindOf) ?? [kindOfCommand(request.text)]
    if (kinds.includes('listen'))
      throw unsupportedSql('This pool delivers no notifications', "Use the primary's own pool")
    // A text that the parser refuses goes to the primary, like every statement while a connection is held.
    if (this.#held === undefined && statements !== undefined) {
      if (kinds.every((kind) => kind === 'read' || kind === 'call'))
        return this.#read(request, String(kinds) === 'read' ? statements[0] : undefined)
      if (kinds[0]?.startsWith('follow-up')) {
        throw unsupportedSql(
          'The statement depends on the connection of an earlier one',
          'Run both in a transaction, or use RETURNING or the insertId of the result',
        )
      }
      const names = kinds.every((kind) => kind === 'setting') && this.#namesOf(statements)
      if (names && !names.includes('all')) return this.#set(request, names)
    }
    return this.#onPrimary((held) => this.#write(held, request, kinds))
  }

  async close(): Promise<void> {
    this.#closed.abort()
    this.#release(false)
  }

  #send(connection: unknown, request: SqlRequest): Promise<SqlResult> {
    return sqlClients[this.#engine].send(connection, request)
  }

  /** @param plain the request's only statement, if that calls no function which may write. */
  #read(request: SqlRequest, plain: ParsedStatement | undefined): Promise<SqlResult> {
    const mayWrite = async (connection: unknown): Promise<boolean> =>
      !plain || (this.#engine === 'mysql' && this.#views.mayBeIn(plain, connection))
    const send = async (connection: unknown): Promise<SqlResult> => {
      // A replica of MySQL accepts the writes of a privileged user.
      if (this.#engine === 'postgres' || !(await mayWrite(connection)))
        return this.#send(connection, request)
      await this.#send(connection, { text: 'START TRANSACTION READ ONLY', values: [] })
      const result = await this.#send(connection, request)
      await this.#send(connection, { text: 'COMMIT', values: [] })
      return result
    }
    return this.#reads.read({
      signal: this.#closed.signal,
      allowsStale: this.#allowsStale,
      onReplica: async (connection) => ({
        result: await withSettings(this.#engine, connection, this.#settings, () =>
          send(connection),
        ),
      }),
      onPrimary: () =>
        this.#onPrimary(async (held) =>
          (await mayWrite(held.tx))
            ? this.#write(held, request, [])
            : this.#readOnPrimary(held, request),
        ),
    })
  }

  /** On Postgres, a view or an operator can hide a write, which later reads must see. */
  async #readOnPrimary(held: Held, request: SqlRequest): Promise<SqlResult> {
    if (this.#engine === 'mysql') return this.#send(held.tx, request)
    try {
      return await queryWithSettings('postgres', held.tx, readOnly, (tx) => this.#send(tx, request))
    } catch (error) {
      if (Object(error).code !== readOnlyViolation) throw error
      return this.#write(held, request, [])
    }
  }

  /** Returns `undefined` if the settings cannot be carried to other connections. */
  #namesOf(statements: readonly ParsedStatement[]): string[] | undefined {
    const changes = orUndefined(() => statements.flatMap((one) => changesOfSet(this.#engine, one)))
    return changes?.length ? changes.map(({ name }) => name) : undefined
  }

  #set(request: SqlRequest, names: readonly string[]): Promise<SqlResult> {
    return this.#onPrimary(async ({ tx }) => {
      const options = { names, isInTransaction: false }
      const { result, values } = await evaluateSettings(this.#engine, tx, request, options)
      this.#settings = new Map([...this.#settings, ...values])
      // On MySQL, the value can come from a function that writes.
      if (request.text.includes('(')) this.#reads.noteWrite()
      return result
    })
  }

  /** Runs a request on the primary's connection, and updates `held` from the kinds of its statements and from the result. */
  async #write(held: Held, request: SqlRequest, kinds: readonly StatementKind[]) {
    const isAlone = kinds.length === 1
    // A SET that gets here is not recorded in `#settings`, so it stays in the connection. The result of a lock call can be read
    // only if it is the only statement, so any other is assumed to hold its lock for good.
    const keepsState = kinds.some(
      (kind) => kind === 'stateful' || kind.endsWith('setting') || (kind === 'lock' && !isAlone),
    )
    const ends = kinds.lastIndexOf('end') > kinds.lastIndexOf('begin')
    // These two assignments give the state for the case that the request fails. A text of several statements can fail halfway, so
    // whatever it may begin counts as begun, and nothing as ended. A single statement that fails leaves no new state, but a
    // failed COMMIT still ends its transaction.
    held.isStateful ||= keepsState && !isAlone
    held.isInTransaction = isAlone
      ? held.isInTransaction && !ends
      : held.isInTransaction || kinds.includes('begin')
    const result = await this.#send(held.tx, request)
      .finally(this.#reads.noteWrite)
      .catch(async (error: unknown) => {
        // An error of MySQL does not say whether a transaction is open.
        if (this.#mayHideTransaction(held) && Object(error).sqlState) {
          const probe = this.#send(held.tx, { text: 'DO 0', values: [] })
          held.isInTransaction = await probe.then(showsTransaction, () => false)
        }
        throw error
      })
    // The request has succeeded, so all its statements have taken effect.
    held.isStateful ||= keepsState
    held.isInTransaction = !ends && (held.isInTransaction || kinds.includes('begin'))
    if (this.#mayHideTransaction(held)) held.isInTransaction = showsTransaction(result)
    if (isAlone && (kinds[0] === 'lock' || kinds[0] === 'unlock')) {
      const [answer] = Object.values(sqlClients[this.#engine].rowsOf(result)[0] ?? {})
      // A call that has not got or released its lock answers false, 0 or null. `pg_advisory_lock` answers with an empty value.
      if (!/^(f|false|0|null)$/.test(String(answer))) held.locks += kinds[0] === 'lock' ? 1 : -1
    }
    if (!held.isInTransaction && !held.isStateful && held.locks <= 0)
      await this.#keepWarnings(held, request, result)
    return result
  }

  /** On MySQL, a procedure can leave a transaction open, and so can a COMMIT under `completion_type`. */
  #mayHideTransaction(held: Held): boolean {
    return this.#engine === 'mysql' && !held.isInTransaction && !held.isStateful
  }

  /**
   * Sequelize sends SHOW WARNINGS after a write, when the connection is back in its pool. So they are read before it is released.
   */
  async #keepWarnings({ tx }: Held, { options }: SqlRequest, result: SqlResult): Promise<void> {
    const count = Object(result)[0]?.warningStatus
    if (count === 0) this.#warnings = 'none'
    if (!count) return
    // The write has been applied, so it must not fail here. SHOW WARNINGS is then refused.
    this.#warnings = await this.#send(tx, { text: 'SHOW WARNINGS', values: [], options }).catch(
      () => undefined,
    )
  }

  /** Runs the work on the held connection, or on a new one. Afterwards it releases the connection unless the session needs it. */
  async #onPrimary(work: (held: Held) => Promise<SqlResult>): Promise<SqlResult> {
    const state = { isInTransaction: false, isStateful: false, locks: 0 }
    const held: Held = this.#held ?? { ...(await this.#reads.connect()), ...state }
    this.#held = held
    let isClean = true
    try {
      if (this.#closed.signal.aborted) throw new ClosedError('the connection was closed')
      held.restore ??= await applySettings(this.#engine, held.tx, this.#settings)
      return await work(held)
    } catch (error) {
      // A connection on which the server has rejected a statement is still usable. After any other error its state is unknown.
      isClean = outcomeOf(shardError('', error)) === 'invalid'
      throw error
    } finally {
      if (!held.isInTransaction) await this.#releaseUnlessNeeded(held, isClean)
    }
  }

  /**
   * A connection without state returns to its pool if it is clean and its settings can be restored, and is closed otherwise. One
   * with state or locks is kept, unless it no longer answers after an error.
   */
  async #releaseUnlessNeeded(held: Held, isClean: boolean): Promise<void> {
    if (held.isStateful && this.#held) this.#reads.pinned.add(this)
    if (!held.isStateful && held.locks <= 0)
      this.#release(isClean && held.restore !== undefined && (await succeeds(held.restore())))
    else if (!isClean && !(await succeeds(held.ask('SELECT 1')))) this.#release(false)
  }

  #release(isClean: boolean): void {
    this.#held?.release(isClean)
    this.#held = undefined
    this.#reads.pinned.delete(this)
  }
}

/** Reads SERVER_STATUS_IN_TRANS of MySQL's last header, which follows the rows of a procedure. */
function showsTransaction(result: SqlResult): boolean {
  const [answer] = result as MysqlResult
  return (Object(Array.isArray(answer) ? answer.at(-1) : answer).serverStatus & 1) !== 0
}

const succeeds = (work: Promise<unknown>): Promise<boolean> =>
  work.then(
    () => true,
    () => false,
  )

/** What Holdfast does not understand is for the primary to run or reject. */
function orUndefined<Result>(understand: () => Result): Result | undefined {
  try {
    return understand()
  } catch {
    return undefined
  }
}
