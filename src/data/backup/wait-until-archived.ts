/**
 * Waits until the archive has the commits of this process's database, whichever process ships them.
 */

import { outcomeOf, UnavailableError } from '../../errors.ts'
import { limitCall } from '../../runtime/lifecycle/calls/call-limit.ts'
import { sleep } from '../../runtime/sleep.ts'
import {
  type ArchiveContext,
  archiveInUseError,
  isLogSource,
  readNewest,
  refuseFormerPrimary,
  requireOwner,
} from './ownership.ts'
import type { BackupStatus } from './status.ts'

type Archived = ArchiveContext & { readonly status: BackupStatus; latestMs(): Promise<number> }

/**
 * @param quietMs fails if the log has not grown for this long.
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

async function poll(backup: Archived, signal: AbortSignal, quietMs: number): Promise<number> {
  const { node, settings, status, engine, archive } = backup
  const { clock, timers } = node.runtime
  let [afterMs, rounds, grownMs] = [clock.wallMs(), 0, clock.monotonicMs()]
  /** An address may lead to the former primary for a moment after a failover. */
  const stalledMs = Math.max(3 * settings.logEveryMs, 3_000)
  let checkedMs = grownMs
  for (let mismatches = 0; ; ) {
    const latestMs = await backup.latestMs()
    if (latestMs > afterMs) [afterMs, rounds, grownMs] = [latestMs, rounds + 1, clock.monotonicMs()]
    // The first round that ends after the call may have begun before it.
    if (rounds === 2) {
      // The archiver may be of a release that does not check this.
      await engine.requirePrimary?.()
      const [newest, source] = [await readNewest(backup), await engine.identify()]
      if (newest && (await isLogSource(backup, newest, source))) return latestMs
      await requireOwner(backup, source)
      await refuseFormerPrimary(backup)
      // One mismatch may be a failover during the call.
      if (++mismatches === 2) throw archiveInUseError(backup)
      rounds = 0
    }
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
