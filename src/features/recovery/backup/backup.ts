/**
 * Continuous backup and point-in-time recovery. Base backups and the write-ahead log of a database go to a bucket or a folder,
 * and a restore replays them up to a target time.
 *
 * A restore stops at a transaction boundary, includes no commit from the target time on, and either completes or leaves
 * nothing behind. The last `logEveryMs` before the loss of a machine can be lost. Several databases are not restored to one
 * consistent point.
 */

import { CancelledError, InvalidArgumentError, outcomeOf } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkSignalOption } from '../../../core/options/signal-option.ts'
import type { BackupSource, RestoredTables } from '../../../core/ports/data/backup-engine.ts'
import type { HoldfastNode, Part, Running, Waiting } from '../../../core/ports/node.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import { backgroundLock } from '../../coordination/lock/lock.ts'
import { type AfterRestoreOptions, finishRestore, resolveSkip } from './after-restore.ts'
import type { OpenBackup, RecoveryWindow, Verified } from './open-backup.ts'
import {
  type BackupOptions,
  type BackupSettings,
  parseTargetTime,
  requireSecretChoice,
  requireSource,
  resolveSettings,
} from './options.ts'
import { createBackupStatus } from './status.ts'

export interface RestoreOptions extends Waiting, AfterRestoreOptions {
  /** The path of a new SQLite file or Postgres data folder, or `postgres(pool)` of an empty database. */
  readonly into: BackupSource | string
  /**
   * Commits from this time on are left out, by the database's clock.
   * @defaultValue the latest time in the archive
   */
  readonly at?: Date
  /**
   * Leaves the copy as it was at that moment, for inspection. Call `afterRestore` before an application uses it.
   * @defaultValue false
   */
  readonly exact?: boolean
}

export interface VerifyOptions extends Pick<RestoreOptions, 'at' | 'signal'> {
  /**
   * Whether to compare the restored rows with those of the live database. `true` fails if no process is archiving.
   * @defaultValue compares if `at` is absent and a process is archiving
   */
  readonly compare?: boolean
}

export interface Restored {
  /**
   * Every commit that had returned before this time is restored. On Postgres it is `at`; on SQLite it is the last sample
   * before `at`.
   */
  readonly reached: Date
  /**
   * A number that grows with each restore. Positions and counters have gone back, so store it with those that other
   * systems hold.
   */
  readonly epoch: bigint
  /** Postgres: the unlogged tables of the pool's database, as `public.visits`. They are empty. */
  readonly unloggedTables: readonly string[]
}

export interface Backup extends Running {
  /**
   * Restores the database to a point in time. It only reads the archive, and needs neither `node.start()` nor the
   * database of `from`. It does to the copy what `afterRestore` does.
   * @throws {CorruptDataError} the archive has a gap; `details` has `after`, `before` and `object`.
   */
  restore(options: RestoreOptions): Promise<Restored>
  /**
   * Runs a restore drill: restores into a scratch folder and has the database read everything. Without `at`, it also
   * compares the rows with those of the live database. A drill without the comparison runs after each base backup.
   * @throws {CorruptDataError} the archive is damaged, or the rows differ.
   * @throws {UnavailableError} `from` is fenced or a standby, so there is nothing to compare with.
   */
  verify(options?: VerifyOptions): Promise<Verified>
  /**
   * Waits until the archive has all that was committed before the call. @returns a moment that can be restored.
   * @throws {ConfigurationError} the archive is receiving another database than `from`.
   * @throws {UnavailableError} `from` is fenced or no longer the primary.
   */
  wait(options?: Waiting): Promise<Date>
  /** Lists the time ranges that can be restored, oldest first. */
  list(): AsyncIterable<RecoveryWindow>
}

const backupNames = optionNames<BackupOptions>(
  {
    from: true,
    to: true,
    everyMs: true,
    retainMs: true,
    logEveryMs: true,
    ttlMs: true,
    scratchFolder: true,
    unloggedTables: true,
    secret: true,
    replaces: true,
  },
  { retention: 'retainMs', secrets: 'secret' },
)

const restoreNames = optionNames<RestoreOptions>(
  { into: true, at: true, skip: true, exact: true, signal: true },
  { to: 'into', timestamp: 'at' },
)

const verifyNames = optionNames<VerifyOptions>({ at: true, compare: true, signal: true })

/**
 * Defines a continuous backup of SQLite or Postgres with point-in-time recovery.
 *
 * After `node.start()`, one of the processes that define it uploads base backups and the write-ahead log. The archive
 * belongs to the first database that is backed up in it: `node.start()` refuses any other.
 *
 * @example
 * const nightly = backup(node, 'order-db', { from: postgres(pool), to: files('/mnt/backups'), everyMs: 86_400_000, retainMs: 30 * 86_400_000 })
 * await nightly.restore({ into: '/var/lib/restored', at: new Date('2026-11-27T09:59:00Z') })
 */
export function backup(node: HoldfastNode, name: string, options: BackupOptions): Backup {
  requireNode(node)
  const settings = resolveSettings(name, options)
  checkOptionNames(node, `the backup "${name}"`, options, backupNames)
  return node.part('backup', name, options, () => createBackupPart(node, settings))
}

function createBackupPart(node: HoldfastNode, settings: BackupSettings): Backup & Part {
  const { name, ttlMs, logEveryMs } = settings
  const { observer } = node
  const { clock, timers, tasks } = node.runtime
  const status = createBackupStatus(node, settings)
  // Two holders cannot mix their logs: the archive never replaces an object.
  const lease = backgroundLock(node, `backup-${name}`, ttlMs)
  const subject = `the backup "${name}"`
  const lifecycle = createLifecycle(subject, {
    close: (_reason, drainMs) => running && settledWithin(timers, drainMs, running),
  })
  const openLazily = openOnce(async () =>
    (await import('./open-backup.ts')).openBackup(node, settings, status),
  )
  /** The loop of `run`, once the node has started. */
  let running: Promise<void> | undefined
  /** The epoch of the last restore in this process. */
  let epochMs = 0
  let isDrilling = false

  /** Runs the work of a public method. An abort becomes a `CancelledError`, unless the work may have taken effect. */
  async function call<Result>(
    waiting: Waiting | undefined,
    work: (open: OpenBackup, signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const signal = anySignal(
      waiting?.signal ? [lifecycle.signal, waiting.signal] : [lifecycle.signal],
    )
    try {
      signal.throwIfAborted()
      return await work(await openLazily(), signal)
    } catch (cause) {
      const mayHaveHappened = cause !== signal.reason && outcomeOf(cause) === 'unknown'
      if (!signal.aborted || mayHaveHappened) throw cause
      lifecycle.signal.throwIfAborted()
      throw new CancelledError(`a call of the backup "${name}" was aborted`, { cause })
    }
  }

  /** Competes for the lease and runs the archiver under it, again and again until the backup is closed. */
  async function run(): Promise<void> {
    const { signal } = lifecycle
    const cleanups = [
      observer.snapshot(`backups/${name}`, () => ({ ...status.snapshot(), isDrilling })),
      observer.command(`backups/${name}/verify`, { access: 'act' }, beginDrill),
    ]
    while (!signal.aborted) {
      try {
        const [open, { runArchiver }] = await Promise.all([openLazily(), import('./archiver.ts')])
        const work = (held: { readonly signal: AbortSignal }) =>
          runArchiver(open, anySignal([signal, held.signal]))
        await lease.run('archiver', work, { signal })
      } catch (error) {
        if (!signal.aborted) status.onFailure('start', error)
      }
      await sleep(timers, Math.min(logEveryMs, ttlMs), { signal }).catch(() => {})
    }
    for (const cleanup of cleanups) cleanup()
  }

  const verify: Backup['verify'] = async (options) => {
    requireOptions('options of verify', options)
    checkOptionNames(node, `verify() of ${subject}`, options, verifyNames)
    const atMs = parseTargetTime(options?.at)
    const { compare } = options ?? {}
    const isOff = compare === undefined || compare === false
    const isValid = isOff || (compare === true && atMs === undefined)
    if (!isValid) {
      throw new InvalidArgumentError(
        `compare is ${shownValue(compare)}; expected false, or true without at`,
      )
    }
    return call(options, async (open, signal) => {
      const shouldCompare = atMs === undefined && compare !== false
      // A node that was not started may be verifying the archive of a database that is gone.
      if (shouldCompare && running) await open.refuseFormerPrimary(signal)
      const compared = shouldCompare && (await open.compare(signal, compare === true))
      return compared || open.drill(atMs, signal)
    })
  }

  /** Starts a drill for the console. It can take hours, so its result goes to the status. */
  function beginDrill(): boolean {
    if (isDrilling) return false
    isDrilling = true
    tasks.spawn('backup-drill', async () => {
      await verify().then(
        () => status.onSuccess('drill'),
        (error) => lifecycle.signal.aborted || status.onFailure('drill', error),
      )
      isDrilling = false
    })
    return true
  }

  return {
    role: 'worker',
    ...lifecycle.running,
    async start() {
      requireSecretChoice(node, settings)
      await node.port('leases')
      const [open, { requireOwner }] = await Promise.all([openLazily(), import('./ownership.ts')])
      const { engine, archive } = open
      // An outage must not keep the service from starting: the archiver reports it and tries again.
      const rethrowInvalid = (error: unknown) =>
        outcomeOf(error) === 'invalid' && Promise.reject(error)
      await Promise.all([
        open.checkSource().catch(rethrowInvalid),
        archive.generations().catch(rethrowInvalid),
      ])
      // The archiver reports a database that cannot be identified yet, such as a file that is still to be created.
      const source = await engine.identify().catch(() => undefined)
      if (source) await requireOwner(open, source).catch(rethrowInvalid)
      running ??= new Promise((resolve) => tasks.spawn('backup', () => run().finally(resolve)))
    },
    async restore(options) {
      requireObject('options of restore', options, ['into'])
      checkOptionNames(node, `restore() of ${subject}`, options, restoreNames)
      const { into } = options
      if (typeof into === 'string') requireText('into', into, 4_096)
      else requireSource('into', into)
      if (typeof into === 'string' && /^[a-z][a-z\d+]+:\/\//i.test(into)) {
        throw new InvalidArgumentError(
          'into is a URL; expected a path, or postgres(url) for an empty database',
        )
      }
      const atMs = parseTargetTime(options.at)
      const { exact = false } = options
      requireBoolean('exact', exact)
      const skip = resolveSkip(options)
      const finish = exact
        ? undefined
        : (tables: RestoredTables) => finishRestore(node, tables, skip)
      const restored = await observer.span('backup.restore', { attributes: { name } }, () =>
        call(options, (open, signal) => open.restore(into, atMs, signal, finish)),
      )
      epochMs = Math.max(epochMs + 1, Math.floor(clock.wallMs()))
      return { ...restored, epoch: BigInt(epochMs) }
    },
    async wait(options) {
      requireOptions('options of wait', options)
      checkSignalOption(node, `wait() of ${subject}`, options)
      return call(options, async (open, signal) => {
        const { waitUntilArchived } = await import('./wait-until-archived.ts')
        return new Date(await waitUntilArchived(open, signal))
      })
    },
    async *list() {
      yield* await call(undefined, async (open) => open.windows())
    },
    verify,
  }
}
