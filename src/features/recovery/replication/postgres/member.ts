/**
 * A Postgres server as a member of a replicated group, controlled by SQL alone.
 *
 * ALTER SYSTEM cannot be conditional, so each command checks the term and acts under an advisory lock of its session.
 * A newer coordinator ends the session that has the lock: one that was paused after its check can send nothing more.
 */

import { LeaseLostError } from '../../../../core/errors/errors.ts'
import type { Database, PartAnswer } from '../../../../core/ports/transaction.ts'
import { revokeDefaultGrantsBlock } from '../../../../core/runtime/migrations/default-grants.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import {
  type RunQuery,
  reserveConnection,
} from '../../../../core/sql/sql-server/reserved-connection.ts'
import type { ReplicatedServer } from '../server.ts'
import { conninfoTo, literal } from './rewind.ts'
import {
  checkSetup,
  confirmedPositions,
  encodeDefinition,
  type MemberSettings,
  promisedTerm,
  readStatus,
  standbyName,
  synchronousNames,
} from './status.ts'

/** "repl" in ASCII. */
const commandLock = 0x72_65_70_6c
/** A server may have much to replay before it can vote. */
const commandMsMin = 10_000

const openTransactions = `SELECT 1 FROM pg_stat_activity
  WHERE backend_type = 'client backend' AND xact_start IS NOT NULL AND pid <> pg_backend_pid()`

const isPrimaryIn = (term: number): string =>
  `current_setting('holdfast.term', true) = '${term}' AND NOT pg_is_in_recovery()`

export function createPostgresMember<Tx>(
  runtime: Runtime,
  database: Database<Tx>,
  settings: MemberSettings,
): ReplicatedServer<Tx> {
  const { name, ttlMs } = settings
  const connection = reserveConnection(runtime, database)
  const timeoutMs = Math.ceil(ttlMs / 2)
  /** The connection on which the setup was last checked. A new one may lead to a server with other settings. */
  let checked: RunQuery | undefined

  /**
   * @param promisedMax the highest term that the server may have promised before. A vote needs one below `term`, so it
   * is given once.
   */
  function command<Result>(
    term: number,
    promisedMax: number,
    work: (session: CommandSession) => Promise<Result>,
  ): Promise<Result> {
    return connection.use(Math.max(ttlMs, commandMsMin), async (query) => {
      const session = new CommandSession(runtime, query, settings, term)
      await session.promise(promisedMax)
      const result = await work(session)
      await query(`SELECT pg_advisory_unlock(${commandLock})`)
      return result
    })
  }

  return {
    database,
    close: connection.close,
    seal: (term) => command(term, term - 1, (session) => session.seal()),
    promote: (term) => command(term, term, (session) => session.promote()),
    follow: (term, address) => command(term, term, (session) => session.follow(address)),
    fence: (term) => command(term, term, (session) => session.fence()),
    status: () =>
      connection.use(timeoutMs, async (query) => {
        if (checked !== query) await checkSetup(query, name)
        checked = query
        return readStatus(query, settings)
      }),
    hasTerm: (term) =>
      connection.use(timeoutMs, async (query) => {
        return (await query('SELECT 1 FROM holdfast_replication WHERE term = ?', term)).length > 0
      }),
    isIdle: () =>
      connection.use(timeoutMs, async (query) => (await query(openTransactions)).length === 0),
    async acceptsWrites(tx, term) {
      // A commit that is not flushed would lie behind the position that `progress` gives.
      const { rows } = await (tx as { query(text: string): Promise<PartAnswer> }).query(
        `SELECT CASE WHEN current_setting('synchronous_commit') <> 'remote_apply' THEN set_config('synchronous_commit', 'on', true) END
        WHERE ${isPrimaryIn(term)} AND current_setting('default_transaction_read_only') = 'off'`,
      )
      return rows.length > 0
    },
    async progress(term) {
      const text = `SELECT (pg_current_wal_flush_lsn() - '0/0')::text AS position,
        ${confirmedPositions} AS standbys WHERE ${isPrimaryIn(term)}`
      const [row] = await connection.use(ttlMs, (query) => query(text))
      if (row === undefined) throw new LeaseLostError(`term ${term} of "${name}" is over`)
      return {
        position: BigInt(String(row.position)),
        standbys: (row.standbys as string[]).map(BigInt),
      }
    },
  }
}

/** One command. Its waits end when the time limit closes the connection. */
class CommandSession {
  readonly #runtime: Runtime
  readonly #query: RunQuery
  readonly #settings: MemberSettings
  readonly #term: number

  constructor(runtime: Runtime, query: RunQuery, settings: MemberSettings, term: number) {
    this.#runtime = runtime
    this.#query = query
    this.#settings = settings
    this.#term = term
  }

  /** Takes the lock and promises the term. @throws {LeaseLostError} the server has promised more than `promisedMax`. */
  async promise(promisedMax: number): Promise<void> {
    for (;;) {
      const isLocked = await this.#evaluate(`pg_try_advisory_lock(${commandLock})`)
      const promised = Number(await this.#evaluate(promisedTerm))
      if (promised > promisedMax) {
        throw new LeaseLostError(`"${this.#settings.name}" has promised term ${promised}`)
      }
      if (isLocked) break
      await this.#query(`SELECT pg_terminate_backend(pid, 1000) FROM pg_locks
        WHERE locktype = 'advisory' AND classid = 0 AND objid = ${commandLock} AND granted`)
    }
    // ALTER SYSTEM accepts a custom setting only if this session already knows it.
    await this.#evaluate(`set_config('holdfast.term', '', true)`)
    await this.#set('holdfast.term', String(this.#term))
  }

  async seal(): ReturnType<ReplicatedServer<unknown>['seal']> {
    // No server has port 0. An empty setting would lose the credentials.
    await this.#streamFrom('nobody', 'localhost:0')
    // The postmaster signals its children one by one. When the second signal is here, all have had the first.
    await this.#reload()
    // Recovery waits like this only when it has replayed all that is on its disk, and has no connection.
    await this.#waitUntil(`NOT pg_is_in_recovery() OR EXISTS (SELECT FROM pg_stat_activity
      WHERE backend_type = 'startup' AND wait_event = 'RecoveryRetrieveRetryInterval')`)
    return readStatus(this.#query, this.#settings)
  }

  async promote(): Promise<void> {
    await this.#set('synchronous_standby_names', synchronousNames(this.#settings, this.#term))
    await this.#set('default_transaction_read_only', 'off')
    await this.#reload()
    await this.#evaluate('CASE WHEN pg_is_in_recovery() THEN pg_promote(false) END')
    // The reload wakes recovery, which may otherwise sleep for `wal_retrieve_retry_interval` once more.
    await this.#waitUntil('pg_reload_conf() AND NOT pg_is_in_recovery()', 50)
    await this.#query('BEGIN')
    // No standby counts before it has this row.
    await this.#query('SET LOCAL synchronous_commit = local')
    await this.#query(`CREATE TABLE IF NOT EXISTS holdfast_replication
      (term integer PRIMARY KEY, server text NOT NULL, definition text NOT NULL)`)
    await this.#query(`DO $holdfast$ ${revokeDefaultGrantsBlock} $holdfast$`)
    const row = [this.#term, this.#settings.name, encodeDefinition(this.#settings)]
    await this.#query('INSERT INTO holdfast_replication VALUES (?, ?, ?)', ...row)
    await this.#query('COMMIT')
  }

  async follow(address: string): Promise<void> {
    // A standby that has diverged can connect, and reports positions of its own history.
    const { logTerm } = await readStatus(this.#query, this.#settings)
    await this.#streamFrom(logTerm === this.#term ? 'confirming' : 'joining', address)
  }

  async fence(): Promise<void> {
    await this.#set('default_transaction_read_only', 'on')
    await this.#reload()
  }

  async #streamFrom(following: Parameters<typeof standbyName>[0], address: string): Promise<void> {
    const current = String(await this.#evaluate(`current_setting('primary_conninfo')`))
    const name = standbyName(following, this.#term, this.#settings.name)
    await this.#set('primary_conninfo', conninfoTo(current, name, address))
    await this.#reload()
  }

  async #set(setting: string, value: string): Promise<void> {
    await this.#query(`ALTER SYSTEM SET ${setting} = ${literal(value)}`)
  }

  /** Returns when this session has what `ALTER SYSTEM` wrote. A broken configuration file prevents that. */
  async #reload(): Promise<void> {
    const mark = this.#runtime.random.id('replication-reload')
    await this.#evaluate(`set_config('holdfast.reload', '', true)`)
    await this.#set('holdfast.reload', mark)
    await this.#evaluate('pg_reload_conf()')
    await this.#waitUntil(`current_setting('holdfast.reload') = '${mark}'`)
  }

  async #waitUntil(condition: string, everyMs = 5): Promise<void> {
    while (!(await this.#evaluate(condition))) await sleep(this.#runtime.timers, everyMs)
  }

  async #evaluate(expression: string): Promise<unknown> {
    return (await this.#query(`SELECT ${expression} AS value`))[0]?.value
  }
}
