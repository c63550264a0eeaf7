/**
 * Waits until the archive has the commits of this process's database, whichever process ships them.
 *
 * The archiver ships the log in rounds, and each round advances `latestMs()`, the last time that can be restored. The first
 * round that ends after the call may have read the log before the call. The second began after it, so it has every earlier
 * commit. The wait therefore polls until it has seen two advances. It then checks that the log came from this database, and not
 * from a copy that ships to the same archive, and that no piece of it is missing.
 */

import { CorruptDataError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import {
  type ArchiveContext,
  archiveInUseError,
  isLogSource,
  type NewestGeneration,
  readNewest,
  refuseFormerPrimary,
  requireOwner,
} from './ownership.ts'
import type { BackupStatus } from './status.ts'

interface Archived extends ArchiveContext {
  readonly status: BackupStatus
  latestMs(): Promise<number>
  markDamaged(generation: number): Promise<unknown>
}

/**
 * @param quietMs for a drill: fails if the log has not grown for this long, or its generation is damaged.
 * @returns a time after all commits that had returned before the call.
 * @throws {ConfigurationError} if the archive is receiving another database.
 * @throws {UnavailableError} if the source is not the primary.
 */
export function waitUntilArchived(
  backup: Archived,
  signal: AbortSignal,
  quietMs: number = Infinity,
): Promise<number> {
  const limit = { subject: 'the wait for the archive', signal, outcome: 'not-applied' } as const
  return limitCall(backup.node.runtime, limit, () => poll(backup, signal, quietMs))
}

/** @returns what is wrong with the generation, after marking it for the archiver. */
async function findDamage(backup: Archived, newest: NewestGeneration): Promise<Error | undefined> {
  try {
    await backup.archive.requireIntact(newest, newest.end?.pieces ?? 0)
    return undefined
  } catch (error) {
    if (!(error instanceof CorruptDataError)) throw error
    await backup.markDamaged(newest.number)
    return error
  }
}

async function poll(backup: Archived, signal: AbortSignal, quietMs: number): Promise<number> {
  const { node, settings, status, engine, archive } = backup
  const { clock, timers } = node.runtime
  // The database's clock may be ahead, so a round that is already archived must not count.
  let afterMs = Math.max(clock.wallMs(), await backup.latestMs())
  /** The advances seen so far. At 2 the archive is checked, and a failed check lowers the count to wait for more. */
  let rounds = 0
  /** When the last advance was seen, in monotonic time. */
  let grownMs = clock.monotonicMs()
  /**
   * After this long without an advance, the source is checked. Not at once, because its address may lead to the former primary
   * for a moment after a failover.
   */
  const stalledMs = Math.max(3 * settings.logEveryMs, 3_000)
  /** When that check last ran. */
  let checkedMs = grownMs
  for (let mismatches = 0; ;) {
    const latestMs = await backup.latestMs()
    if (latestMs > afterMs) {
      afterMs = latestMs
      rounds += 1
      grownMs = clock.monotonicMs()
    }
    // The first round that ends after the call may have begun before it.
    if (rounds === 2) {
      // The archiver may be of a release that does not check this.
      await engine.requirePrimary?.()
      const newest = await readNewest(backup)
      const source = await engine.identify()
      if (newest && (await isLogSource(backup, newest, source))) {
        const damage = await findDamage(backup, newest)
        // Only a drill fails. An ordinary wait goes on until the archiver has replaced the damaged generation.
        if (damage && quietMs < Infinity) throw damage
        // `latestMs` may be from the generation before, which these checks say nothing about.
        const untilMs = newest.end?.untilMs ?? 0
        if (!damage && untilMs >= latestMs) return untilMs
        rounds = 1
      } else {
        await requireOwner(backup, source)
        await refuseFormerPrimary(backup)
        // The log is from another server. The first time, the cause may be a failover during the call, so the wait starts
        // again.
        mismatches += 1
        if (mismatches === 2) throw archiveInUseError(backup)
        rounds = 0
      }
    }
    // A base backup of this process was refused for a reason that no retry fixes. That ends the wait only if the archive has
    // nothing to restore yet, or belongs to another database.
    const failure = status.failures.get('base')
    if (outcomeOf(failure) === 'invalid') {
      if (latestMs === 0) throw failure
      await requireOwner(backup, await engine.identify())
    }
    if (clock.monotonicMs() - Math.max(grownMs, checkedMs) > stalledMs) {
      await refuseFormerPrimary(backup)
      checkedMs = clock.monotonicMs()
    }
    if (clock.monotonicMs() - grownMs > quietMs) {
      throw new UnavailableError(`no process is archiving to ${archive.location}`, {
        details: { isIdle: true },
      })
    }
    await sleep(timers, Math.min(settings.logEveryMs / 2, 2_500), { signal })
  }
}
