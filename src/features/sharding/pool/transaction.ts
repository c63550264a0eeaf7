/**
 * A transaction of the pool. To the caller it is one transaction, but it consists of *parts* (`LocalTransaction`), one for each
 * database that it uses. A part begins when a statement first needs its database, and then repeats the settings and savepoints
 * that the transaction already has:
 *
 *     BEGIN; SET LOCAL statement_timeout = 500; SAVEPOINT a    no part is left open
 *     UPDATE orders SET … WHERE user_id = 7                    in the database of 7: BEGIN, the setting, the savepoint, the UPDATE
 *
 * So every open part has every savepoint. The databases know a savepoint by its position, as `holdfast_pool_0` and so on.
 *
 * A *writer* is a part that has written or locked rows. The *subjects* of a transaction are the shard keys that it writes, and
 * the two kinds of tables without a key. Only an atomic pool allows more than one subject: see `bind`. `commit/commit.ts` commits
 * the parts.
 */
import { ClosedError } from '../../../core/errors/errors.ts'
import type { OpenBroadcast } from '../broadcast/source.ts'
import type { Shard } from '../database/shard.ts'
import type { CanonicalKey } from '../map/shard-key.ts'
import type { Draft } from '../migrate/draft.ts'
import type { Settings } from '../sql/pool/settings.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import { branchIdOf, newTransactionId, requireBranches } from './commit/branches.ts'
import { firstBranchOnMysql } from './commit/first-branch.ts'
import { type Connection, connect, type PoolContext } from './context.ts'
import { acrossShardsRefusal, databaseError } from './errors.ts'
import { type Characteristics, LocalTransaction } from './local-transaction.ts'
import { LockSession } from './lock-session.ts'

/** What outlasts a transaction. */
export interface SessionState {
  readonly context: PoolContext
  /** Aborted when the session closes. */
  readonly signal: AbortSignal
  settings: Settings
  transaction?: PoolTransaction | undefined
  /** MySQL: DDL has committed the transaction. Until the caller ends it, its statements belong to a migration. */
  isAfterDdl?: boolean
  /** On Postgres, the first error of the open transaction. */
  abortedBy?: { readonly error: unknown } | undefined
  /** From SET TRANSACTION on MySQL. */
  nextModes?: Characteristics | undefined
  /** The connection to the default database, while it holds the session's advisory locks. */
  pinned?: { readonly connection: Connection; locks: number; isLost: boolean } | undefined
  /** Closes the real connections of a statement outside a transaction. */
  interrupt?: (() => void) | undefined
}

/** The transaction's changes to broadcast tables. They are made in one database, the source: see `access/broadcast.ts`. */
export interface PoolBroadcast {
  /** The part in the source. */
  readonly local: LocalTransaction
  readonly open: OpenBroadcast
  /** The row events that the transaction's parts in the other databases have repeated so far. Absent until they first do so. */
  readonly shared?: {
    readonly firstId: string | undefined
    readonly lastId: string | undefined
    readonly count: number
    readonly hasCascaded: boolean
  }
  /** Whether `shared` is up to date. Each statement on broadcast tables resets it. */
  readonly isShared?: boolean
  /** Ends the broadcast for a migration, which copies the tables itself. */
  verify(): Promise<void>
}

/** What a rollback to a savepoint restores. */
interface Progress {
  /** Set once it holds the locks of a migration. */
  migration?: {
    readonly draft: Draft
    readonly stepCount: number
    /** How many of `commands` the steps include. */
    readonly commandCount: number
    commit(inTwoPhases: () => Promise<void>): Promise<void>
  }
  /** The transaction's first subject, as messages name it. */
  boundTo?: string | undefined
  /** The shard keys that are fenced, which keeps their buckets from moving, by `keyText` and with the part that has the lock. */
  readonly keys: Map<string, { readonly key: CanonicalKey; readonly local: LocalTransaction }>
  readonly writers: Set<LocalTransaction>
  /** It wrote Holdfast's tables in the default database, which must then commit last. */
  hasOwnWrites?: boolean
  broadcast?: PoolBroadcast
  /** The settings in effect, including those of SET LOCAL. */
  settings: Settings
  /** The settings that the session has after a commit, which leave out those of SET LOCAL. */
  sessionSettings: Settings
  /** The SET CONSTRAINTS statements so far, which a new part repeats. */
  commands: readonly string[]
}

export const broadcastTables = 'broadcast tables'
export const unshardedTables = 'tables that are not sharded'

/** The end of a transaction does not return this connection to its pool. */
export const lendPinned = (pinned: NonNullable<SessionState['pinned']>): Connection => ({
  ...pinned.connection,
  release(isClean) {
    if (isClean || pinned.isLost) return
    pinned.isLost = true
    pinned.connection.release(false)
  },
})

const copyOf = (progress: Progress): Progress => ({
  ...progress,
  keys: new Map(progress.keys),
  writers: new Set(progress.writers),
})

export class PoolTransaction {
  readonly session: SessionState
  readonly context: PoolContext
  /** In the order in which they began. The first stores the decision of a two-phase commit. */
  readonly locals: Map<Shard, LocalTransaction> = new Map()
  /** MySQL: the connections that hold its locks on unique values. Its parts borrow them. */
  readonly lockSessions: Map<Shard, LockSession> = new Map()
  characteristics: Characteristics
  progress: Progress
  /** Set once it has a branch that can be prepared. */
  id: string | undefined
  /** Where `currval()` and `LAST_INSERT_ID()` have their values. */
  lastWriter: LocalTransaction | undefined
  /** Holds its advisory locks. */
  lockHolder: LocalTransaction | undefined
  /**
   * Set once the broadcast has been shared with other parts. The guard's variables in the source may then name shard keys, so
   * each later statement of the broadcast sets them again. It is not in `Progress`, because on MySQL a rollback to a savepoint
   * does not restore variables.
   */
  hasSharedBroadcast = false
  readonly #savepoints: { name: string | undefined; readonly progress: Progress }[] = []

  constructor(session: SessionState, characteristics: Characteristics = {}) {
    const { settings, context } = session
    const given = (name: string) => /'(.*)'/.exec(settings.get(name) ?? '')?.[1]
    this.session = session
    this.context = context
    // Postgres gets the settings after BEGIN, which is too late for these two.
    this.characteristics = {
      isolation: characteristics.isolation ?? given('default_transaction_isolation'),
      readOnly:
        characteristics.readOnly ?? (given('default_transaction_read_only') === 'on' || undefined),
    }
    this.progress = {
      keys: new Map(),
      writers: new Set(),
      settings,
      sessionSettings: settings,
      commands: [],
    }
  }

  get first(): LocalTransaction | undefined {
    return this.locals.values().next().value
  }

  get holdsConnections(): boolean {
    return this.session.pinned !== undefined || this.locals.size + this.lockSessions.size > 0
  }

  /** The loss of one connection fails all of it. */
  get failure(): Error | undefined {
    return [...this.locals.values()].find((local) => local.failure)?.failure
  }

  /** Returns the part in this database, and begins it if there is none. Call it for one database at a time. */
  async localOf(shard: Shard): Promise<LocalTransaction> {
    const existing = this.locals.get(shard)
    if (existing) return existing
    const { context, first } = this
    const local = new LocalTransaction(context, shard, await this.#connect(shard))
    const router = context.open.current
    // The view is taken before the part has a snapshot, so it cannot be newer than that. Any bucket of the database leads to it.
    local.view = router?.cachedViews([router.owners.lastIndexOf(shard.name)])?.[0]
    this.locals.set(shard, local)
    try {
      if (this.session.signal.aborted) throw new ClosedError('the connection is closed')
      // In an atomic pool each part but the first begins as a branch that can be prepared. The first usually commits in one
      // phase. It needs a branch only if it must commit last, and MySQL can prepare only what has begun as one.
      if (context.isAtomic && first && !this.characteristics.readOnly) {
        this.id ??= newTransactionId(context.set)
        const id = branchIdOf(this.id, this.locals.size, first.shard)
        local.branch = await requireBranches(context.set, shard).branchOn(local.connection, id)
      } else if (context.engine === 'mysql' && this.#mayCommitLast(shard)) {
        this.id = newTransactionId(context.set)
        local.branch = await firstBranchOnMysql(context.set, local, this.id)
      }
      await this.#replay(local)
      return local
    } catch (error) {
      this.locals.delete(shard)
      local.destroy()
      throw error
    }
  }

  /**
   * Whether a first part in this database may have to commit after the others, because it can get rows of Holdfast's tables, such
   * as jobs. The implicit transaction of a single statement cannot write both those tables and another database.
   */
  #mayCommitLast({ name }: Shard): boolean {
    const { set, isAtomic, forMigrations } = this.context
    if (!isAtomic || forMigrations || this.characteristics.readOnly) return false
    return name === set.defaultDatabase && set.shards.size > 1 && this.session.transaction === this
  }

  async #connect(shard: Shard): Promise<Connection> {
    const { pinned } = this.session
    const locking = this.lockSessions.get(shard)
    if (locking) return locking.lent
    if (pinned && shard === this.context.home) return lendPinned(pinned)
    return connect(this.context.set, shard, this.holdsConnections)
  }

  /** Call it for one database at a time. */
  async lockSessionOf(shard: Shard): Promise<LockSession> {
    const existing = this.lockSessions.get(shard)
    if (existing) return existing
    const local = this.locals.get(shard)
    const locking = new LockSession(local?.connection ?? (await this.#connect(shard)))
    if (local) local.connection = locking.lent
    this.lockSessions.set(shard, locking)
    if (this.session.signal.aborted) throw new ClosedError('the connection is closed')
    return locking
  }

  /** Call it after all parts have ended. Never rejects. */
  async releaseValueLocks(): Promise<void> {
    await Promise.all([...this.lockSessions.values()].map((locking) => locking.release()))
  }

  /** Brings a new part to where the others are: each savepoint, with the settings and commands before it. */
  async #replay(local: LocalTransaction): Promise<void> {
    const stages = [...this.#savepoints.map(({ progress }) => progress), this.progress]
    for (const [at, { settings, commands }] of stages.entries()) {
      if (at === 0) await local.begin(this.characteristics, settings)
      else await local.defer(`SAVEPOINT holdfast_pool_${at - 1}`)
      if (at > 0 && settings !== stages[at - 1]?.settings) await local.apply(settings)
      for (const command of commands) await local.defer(command)
    }
  }

  /** Ends a part whose results nobody has seen. */
  async discard(local: LocalTransaction): Promise<void> {
    this.locals.delete(local.shard)
    await local.rollback()
  }

  async isolation(): Promise<string> {
    const { context } = this
    if (this.characteristics.isolation) return this.characteristics.isolation
    const isDefault = !this.progress.settings.has('tx_isolation')
    if (isDefault && context.defaultIsolation) return context.defaultIsolation
    const text =
      context.engine === 'postgres'
        ? "SELECT current_setting('transaction_isolation') AS level"
        : 'SELECT /*M! @@tx_isolation */ /*!80000 @@transaction_isolation */ AS level'
    const [row] = await (this.first ?? (await this.localOf(context.home))).run(text)
    const isolation = String(row?.level).toLowerCase().replace('-', ' ')
    if (isDefault) context.defaultIsolation = isolation
    this.characteristics = { ...this.characteristics, isolation }
    return isolation
  }

  async keepsSnapshot(): Promise<boolean> {
    return !(await this.isolation()).startsWith('read ')
  }

  /**
   * Records what a statement uses. A second subject can be in another database, now or after a resharding, so it needs an atomic
   * pool and an isolation level below SERIALIZABLE.
   * @param subjects keys or kinds of tables, as messages name them.
   * @throws {InvalidArgumentError} one transaction cannot have them all.
   */
  async bind(subjects: readonly string[]): Promise<void> {
    const one = this.progress.boundTo ?? subjects[0]
    const other = subjects.find((subject) => subject !== one)
    const both = `both ${one} and ${other}`
    if (other !== undefined && (await this.isolation()) === 'serializable') {
      throw unsupportedSql(
        `A SERIALIZABLE transaction cannot use ${both}, because no database would see all its conflicts`,
        'Keep it to one shard key, or use a lower isolation level with SELECT … FOR UPDATE',
      )
    }
    if (other !== undefined && !this.context.isAtomic) throw acrossShardsRefusal(one ?? '', other)
    this.progress.boundTo = one
  }

  /** Call it before a statement writes or locks there. */
  async addWriter(local: LocalTransaction): Promise<void> {
    this.progress.writers.add(local)
    this.lastWriter = local
    await this.limitLockWaits()
  }

  /**
   * Once the transaction has locks in two databases, it can be in a deadlock that neither sees, so its lock waits get a timeout.
   */
  async limitLockWaits(): Promise<void> {
    const holders = new Set(this.progress.writers)
    if (this.lockHolder) holders.add(this.lockHolder)
    const shards = new Set([...holders].map(({ shard }) => shard))
    if (this.session.pinned) shards.add(this.context.home)
    if (shards.size > 1) for (const local of holders) await local.limitLockWaits()
  }

  async savepoint(name: string): Promise<void> {
    for (const local of this.locals.values())
      await local.run(`SAVEPOINT holdfast_pool_${this.#savepoints.length}`)
    // On MySQL a savepoint replaces another of its name. On Postgres it hides it.
    const older = this.#savepoints.find((savepoint) => savepoint.name === name)
    if (older && this.context.engine === 'mysql') older.name = undefined
    this.#savepoints.push({ name, progress: copyOf(this.progress) })
  }

  async endSavepoint(name: string, action: 'release' | 'rollback to'): Promise<void> {
    const at = this.#savepoints.findLastIndex((savepoint) => savepoint.name === name)
    const saved = this.#savepoints[at]?.progress
    const isMysql = this.context.engine === 'mysql'
    if (saved === undefined) {
      const subject = isMysql ? `SAVEPOINT ${name}` : `savepoint "${name}"`
      throw databaseError(this.context, 'noSavepoint', `${subject} does not exist`)
    }
    for (const local of this.locals.values())
      await local.run(`${action} SAVEPOINT holdfast_pool_${at}`)
    this.#savepoints.length = action === 'release' ? at : at + 1
    if (action === 'release') return
    const { settings, sessionSettings } = isMysql ? this.progress : saved
    this.progress = { ...copyOf(saved), settings, sessionSettings }
    if (isMysql) return // its settings stay, and with them the limit on lock waits
    // Postgres may have rolled back the `lock_timeout` of `limitLockWaits`, so the next call must set it again.
    for (const local of this.locals.values()) local.lockWaitMs = undefined
  }

  /** Never rejects. */
  async rollback(): Promise<void> {
    await Promise.all([...this.locals.values()].map((local) => local.rollback()))
    await this.releaseValueLocks()
  }

  /** Rolls back during a statement. */
  destroy(): void {
    for (const local of this.locals.values()) local.destroy()
    for (const { lent } of this.lockSessions.values()) lent.release(false)
  }
}
