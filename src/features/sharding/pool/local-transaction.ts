/**
 * The part of a pool's transaction in one database, on one real connection.
 */
import { ClosedError } from '../../../core/errors/errors.ts'
import type { SessionBranch } from '../../../core/ports/database-store.ts'
import type { Row } from '../database/dialects.ts'
import type { Shard } from '../database/shard.ts'
import { clearGuardOnMysql } from '../guard/settings.ts'
import type { ShardView } from '../map/router.ts'
import { applySettings, type Settings, settingsSql } from '../sql/pool/settings.ts'
import type { Send } from '../sql/pool/types.ts'
import type { Connection, PoolContext } from './context.ts'
import { databaseError, isConnectionLost, lostError } from './errors.ts'

export interface Characteristics {
  readonly isolation?: string | undefined
  readonly readOnly?: boolean | undefined
}

/** Random within this range, so that usually only one transaction of a deadlock fails. */
const lockWait = { minMs: 2_000, maxMs: 5_000 }

export function randomLockWaitMs({ set }: PoolContext): number {
  const fraction = set.node.runtime.random.fraction('shard-lock-wait')
  return Math.floor(lockWait.minMs + fraction * (lockWait.maxMs - lockWait.minMs))
}

/** These could hide Holdfast's own tables from its statements. */
const identitySettings = ['role', 'search_path']

const switchToOwner = (name: string): string =>
  `SELECT set_config('holdfast.user_${name}', current_setting('${name}'), true),
    set_config('${name}', coalesce(nullif(current_setting('holdfast.own_${name}', true), ''), current_setting('${name}')), true)`
const switchToUser = (name: string): string =>
  `SELECT set_config('${name}', current_setting('holdfast.user_${name}'), true)`

export class LocalTransaction {
  readonly shard: Shard
  connection: Connection
  /** Set if it can be prepared. */
  branch: SessionBranch | undefined
  /** Is not newer than its snapshot. */
  view: ShardView | undefined
  /** Buckets on which it has a shared lock. */
  readonly lockedBuckets: Set<number> = new Set()
  hasReadShards = false
  hasGuard = false
  lockWaitMs: number | undefined
  /** Set when the connection is lost. */
  failure: Error | undefined
  readonly #context: PoolContext
  readonly #restores: (() => Promise<unknown>)[] = []
  readonly #changedIdentity = new Set<string>()
  /** Postgres gets these together with the next statement of Holdfast's own. */
  readonly #deferred: string[] = []
  #queue: Promise<unknown> = Promise.resolve()
  isReleased = false
  isBusy = false

  constructor(context: PoolContext, shard: Shard, connection: Connection) {
    this.#context = context
    this.shard = shard
    this.connection = connection
  }

  async begin({ isolation, readOnly }: Characteristics, settings: Settings): Promise<void> {
    const modes: string[] = []
    if (isolation) modes.push(`ISOLATION LEVEL ${isolation}`)
    if (readOnly !== undefined) modes.push(readOnly ? 'READ ONLY' : 'READ WRITE')
    const { branch } = this
    const start = () => (branch ? this.use(branch.begin) : this.defer('BEGIN'))
    // MySQL takes the modes and settings before the transaction begins, and Postgres inside it.
    if (this.#context.engine === 'mysql') {
      await this.apply(settings)
      if (modes.length > 0) await this.defer(`SET TRANSACTION ${modes}`)
      await start()
    } else {
      await start()
      if (modes.length > 0) await this.defer(`SET TRANSACTION ${modes}`)
      await this.apply(settings)
    }
  }

  /** Lends the connection, to one caller at a time. */
  use<Result>(work: (connection: unknown) => Result | Promise<Result>): Promise<Result> {
    const { clock } = this.#context.set.node.runtime
    const result = this.#queue.then(async () => {
      if (this.failure) throw this.failure
      if (this.isReleased) throw new ClosedError('the transaction has ended')
      const startMs = clock.monotonicMs()
      this.isBusy = true
      try {
        if (this.#deferred.length > 0) await this.#ask(this.#deferred.splice(0).join('; '))
        return await work(this.connection.tx)
      } catch (error) {
        throw this.#translate(error, clock.monotonicMs() - startMs)
      } finally {
        this.isBusy = false
      }
    })
    this.#queue = result.catch(() => {}) // the caller gets it
    return result
  }

  readonly send: Send = (request) => this.use((tx) => this.#context.client.send(tx, request))

  /** Returns the rows of the last statement. */
  run(text: string): Promise<readonly Row[]> {
    const all = [...this.#deferred.splice(0), text].join('; ')
    return this.use(() => this.#ask(all))
  }

  async defer(text: string): Promise<void> {
    if (this.#context.engine === 'postgres') this.#deferred.push(text)
    else await this.run(text)
  }

  /** Applies settings until the transaction ends. */
  async apply(settings: Settings): Promise<void> {
    if (settings.size === 0) return
    if (this.#context.engine === 'mysql') {
      this.#restores.unshift(await this.use((tx) => applySettings('mysql', tx, settings)))
      return
    }
    for (const name of identitySettings.filter((one) => settings.has(one))) {
      const saved = `'holdfast.own_${name}'`
      this.#deferred.push(
        `SELECT set_config(${saved}, current_setting('${name}'), true) WHERE coalesce(current_setting(${saved}, true), '') = ''`,
      )
      this.#changedIdentity.add(name)
    }
    this.#deferred.push(settingsSql('postgres', settings, true))
  }

  /** Runs work on Holdfast's tables with the role that the real connection had. An error aborts the transaction. */
  async asOwner<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#deferred.push(...[...this.#changedIdentity].map(switchToOwner))
    const result = await work()
    this.#deferred.push(...[...this.#changedIdentity].map(switchToUser))
    return result
  }

  /** Like `use` within `asOwner`, but safe beside a statement of the user, which cannot get between the switches. */
  useAsOwner<Result>(work: (connection: unknown) => Promise<Result>): Promise<Result> {
    return this.use(async (tx) => {
      const names = [...this.#changedIdentity]
      if (names.length === 0) return work(tx)
      await this.#ask(names.map(switchToOwner).join('; '))
      const result = await work(tx)
      await this.#ask(names.map(switchToUser).join('; '))
      return result
    })
  }

  /** No database sees a deadlock that spans several, so only a timeout can end it. A shorter timeout of the user stays. */
  async limitLockWaits(): Promise<void> {
    if (this.lockWaitMs !== undefined) return
    const waitMs = randomLockWaitMs(this.#context)
    if (this.#context.engine === 'mysql') {
      const seconds = Math.floor(waitMs / 1_000)
      const name = 'innodb_lock_wait_timeout'
      this.lockWaitMs = seconds * 1_000
      return this.apply(new Map([[name, `LEAST(@@${name}, ${seconds}) DIV 1`]]))
    }
    this.lockWaitMs = waitMs
    this.#deferred.push(`SELECT set_config('lock_timeout', '${waitMs}', true)
      WHERE current_setting('lock_timeout')::interval NOT BETWEEN '1ms' AND '${waitMs}ms'`)
  }

  async commit(): Promise<void> {
    await (this.branch ? this.use(this.branch.commitOnePhase) : this.run('COMMIT'))
  }

  /** Also releases the connection. It never rejects, because closing the connection rolls back too. */
  async rollback(): Promise<void> {
    this.#deferred.length = 0
    await (this.branch ? this.use(this.branch.rollback) : this.run('ROLLBACK')).then(
      () => this.release(),
      () => this.destroy(),
    )
  }

  /** Call it after the transaction has ended. It closes a connection that cannot be restored. */
  async release(): Promise<void> {
    try {
      if (this.hasGuard && this.#context.engine === 'mysql')
        await this.run(`SET ${clearGuardOnMysql}`)
      for (const restore of this.#restores) await this.use(restore)
      this.#end(this.failure === undefined)
    } catch {
      this.destroy()
    }
  }

  /** If it fails, so does the transaction's next statement or commit, and the connection is closed. */
  async restore(text: string): Promise<void> {
    await this.run(text).catch((error: unknown) => {
      this.failure ??= lostError(this.shard.name, error)
    })
  }

  beforeRelease(restore: () => Promise<unknown>): void {
    this.#restores.push(restore)
  }

  destroy(): void {
    this.#end(false)
  }

  #end(isClean: boolean): void {
    if (!this.isReleased) this.connection.release(isClean)
    this.isReleased = true
  }

  async #ask(text: string): Promise<readonly Row[]> {
    const { engine, client } = this.#context
    if (engine === 'mysql') return this.connection.ask(text)
    const results = await client.send(this.connection.tx, { text, values: [] })
    return client.rowsOf([results].flat().at(-1) as object) as Row[]
  }

  #translate(error: unknown, tookMs: number): unknown {
    if (isConnectionLost(error)) {
      this.failure ??= lostError(this.shard.name, error)
      return this.failure
    }
    const { code, errno } = Object(error)
    const isLockTimeout = code === '55P03' || errno === 1205
    // One that comes earlier is the user's own.
    const isOurs = this.lockWaitMs !== undefined && tookMs > 0.9 * this.lockWaitMs
    if (!isLockTimeout || !isOurs) return error
    const message = `deadlock assumed: a transaction with locks in several databases waited ${this.lockWaitMs} ms for a lock in "${this.shard.name}"; try restarting the transaction`
    return Object.assign(databaseError(this.#context, 'deadlock', message), { cause: error })
  }
}
