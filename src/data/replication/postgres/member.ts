/**
 * A Postgres server as a member of a replicated group, controlled by SQL alone.
 *
 * ALTER SYSTEM cannot be conditional, so each command checks the term and acts under an advisory lock of its session.
 * A newer coordinator ends the session that has the lock: one that was paused after its check can send nothing more.
 */
import { LeaseLostError } from '../../../errors.ts'
import type { Database, PartAnswer } from '../../../ports/transaction.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { type Ask, reservedConnection } from '../reserved-connection.ts'
import type { ReplicatedServer } from '../server.ts'
import { conninfoTo, literal } from './rewind.ts'
import {
  checkSetup,
  confirmedPositions,
  definitionOf,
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

export function postgresMember<Tx>(
  runtime: Runtime,
  database: Database<Tx>,
  settings: MemberSettings,
): ReplicatedServer<Tx> {
  const { name, ttlMs } = settings
  const connection = reservedConnection(runtime, database)
  const answerMs = Math.ceil(ttlMs / 2)
  let checked: Ask | undefined

  function command<Result>(
    term: number,
    promisedMax: number,
    work: (session: CommandSession) => Promise<Result>,
  ): Promise<Result> {
    return connection.use(Math.max(ttlMs, commandMsMin), async (ask) => {
      const session = new CommandSession(runtime, ask, settings, term)
      await session.promise(promisedMax)
      const result = await work(session)
      await ask(`SELECT pg_advisory_unlock(${commandLock})`)
      return result
    })
  }

  return {
    database,
    close: connection.close,
    seal: (term) => command(term, term - 1, (session) => session.seal()),
    lead: (term) => command(term, term, (session) => session.lead()),
    follow: (term, address) => command(term, term, (session) => session.follow(address)),
    fence: (term) => command(term, term, (session) => session.fence()),
    status: () =>
      connection.use(answerMs, async (ask) => {
        if (checked !== ask) await checkSetup(ask, name)
        checked = ask
        return readStatus(ask, settings)
      }),
    hasTerm: (term) =>
      connection.use(answerMs, async (ask) => {
        return (await ask('SELECT 1 FROM holdfast_replication WHERE term = ?', term)).length > 0
      }),
    isIdle: () =>
      connection.use(answerMs, async (ask) => (await ask(openTransactions)).length === 0),
    async admits(tx, term) {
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
      const [row] = await connection.use(ttlMs, (ask) => ask(text))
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
  readonly #ask: Ask
  readonly #settings: MemberSettings
  readonly #term: number

  constructor(runtime: Runtime, ask: Ask, settings: MemberSettings, term: number) {
    this.#runtime = runtime
    this.#ask = ask
    this.#settings = settings
    this.#term = term
  }

  /** Takes the lock and promises the term. @throws {LeaseLostError} the server has promised more than `promisedMax`. */
  async promise(promisedMax: number): Promise<void> {
    for (;;) {
      const isLocked = await this.#value(`pg_try_advisory_lock(${commandLock})`)
      const promised = Number(await this.#value(promisedTerm))
      if (promised > promisedMax) {
        throw new LeaseLostError(`"${this.#settings.name}" has promised term ${promised}`)
      }
      if (isLocked) break
      await this.#ask(`SELECT pg_terminate_backend(pid, 1000) FROM pg_locks
        WHERE locktype = 'advisory' AND classid = 0 AND objid = ${commandLock} AND granted`)
    }
    // ALTER SYSTEM accepts a custom setting only if this session already knows it.
    await this.#value(`set_config('holdfast.term', '', true)`)
    await this.#set('holdfast.term', String(this.#term))
  }

  async seal(): ReturnType<ReplicatedServer<unknown>['seal']> {
    // No server has port 0. An empty setting would lose the credentials.
    await this.#streamFrom('nobody', 'localhost:0')
    // The postmaster signals its children one by one. When the second signal is here, all have had the first.
    await this.#reload()
    // Recovery waits like this only when it has replayed all that is on its disk, and has no connection.
    await this.#until(`NOT pg_is_in_recovery() OR EXISTS (SELECT FROM pg_stat_activity
      WHERE backend_type = 'startup' AND wait_event = 'RecoveryRetrieveRetryInterval')`)
    return readStatus(this.#ask, this.#settings)
  }

  async lead(): Promise<void> {
    await this.#set('synchronous_standby_names', synchronousNames(this.#settings, this.#term))
    await this.#set('default_transaction_read_only', 'off')
    await this.#reload()
    await this.#value('CASE WHEN pg_is_in_recovery() THEN pg_promote(false) END')
    // The reload wakes recovery, which may otherwise sleep for `wal_retrieve_retry_interval` once more.
    await this.#until('pg_reload_conf() AND NOT pg_is_in_recovery()', 50)
    await this.#ask('BEGIN')
    // No standby counts before it has this row.
    await this.#ask('SET LOCAL synchronous_commit = local')
    await this.#ask(`CREATE TABLE IF NOT EXISTS holdfast_replication
      (term integer PRIMARY KEY, server text NOT NULL, definition text NOT NULL)`)
    const row = [this.#term, this.#settings.name, definitionOf(this.#settings)]
    await this.#ask('INSERT INTO holdfast_replication VALUES (?, ?, ?)', ...row)
    await this.#ask('COMMIT')
  }

  async follow(address: string): Promise<void> {
    // A standby that has diverged can connect, and reports positions of its own history.
    const { logTerm } = await readStatus(this.#ask, this.#settings)
    await this.#streamFrom(logTerm === this.#term ? 'confirming' : 'joining', address)
  }

  async fence(): Promise<void> {
    await this.#set('default_transaction_read_only', 'on')
    await this.#reload()
  }

  async #streamFrom(following: Parameters<typeof standbyName>[0], address: string): Promise<void> {
    const current = String(await this.#value(`current_setting('primary_conninfo')`))
    const name = standbyName(following, this.#term, this.#settings.name)
    await this.#set('primary_conninfo', conninfoTo(current, name, address))
    await this.#reload()
  }

  async #set(setting: string, value: string): Promise<void> {
    await this.#ask(`ALTER SYSTEM SET ${setting} = ${literal(value)}`)
  }

  /** Returns when this session has what `ALTER SYSTEM` wrote. A broken configuration file prevents that. */
  async #reload(): Promise<void> {
    const mark = this.#runtime.random.id('replication-reload')
    await this.#value(`set_config('holdfast.reload', '', true)`)
    await this.#set('holdfast.reload', mark)
    await this.#value('pg_reload_conf()')
    await this.#until(`current_setting('holdfast.reload') = '${mark}'`)
  }

  async #until(condition: string, everyMs = 5): Promise<void> {
    while (!(await this.#value(condition))) await sleep(this.#runtime.timers, everyMs)
  }

  async #value(expression: string): Promise<unknown> {
    return (await this.#ask(`SELECT ${expression} AS value`))[0]?.value
  }
}
