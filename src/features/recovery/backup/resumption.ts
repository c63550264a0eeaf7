/**
 * Continues the newest generation when an archiver starts: on the same database, or after a failover on its successor.
 */
import { outcomeOf } from '../../../core/errors/errors.ts'
import type { LogEnd } from './archive.ts'
import { createLogShipper, type LogShipper } from './log-shipper.ts'
import type { OpenBackup } from './open-backup.ts'
import { isLogSource, type NewestGeneration, requireSoleSource } from './ownership.ts'

export interface Resumed {
  readonly shipper: LogShipper
  readonly nextBaseMs: number
  /** The archive has none of this server's log yet. */
  readonly isSuccessor: boolean
}

/** @returns `undefined` if the database does not have the log after `end`. */
export async function resumeGeneration(
  backup: OpenBackup,
  last: NewestGeneration,
  end: LogEnd,
  signal: AbortSignal,
): Promise<Resumed | undefined> {
  const { archive, engine, settings } = backup
  const follower = await engine.resume(last.number, end.position)
  if (follower === undefined) return undefined
  const source = await engine.identify()
  const isSuccessor = !(await isLogSource(backup, last, source))
  if (isSuccessor) {
    // The server already retains its log during this wait, but must not go on doing so if it is refused.
    await requireSoleSource(backup, source, signal).catch(async (error: unknown) => {
      await follower.close()
      if (outcomeOf(error) === 'invalid') await engine.release(last.number)
      throw error
    })
  }
  await archive.markCompleted(last.number)
  // After a secret rotation, take a new base backup so that the old secret can be retired soon.
  const isRotated = (await backup.readKeyIds(last)).some((keyId) => keyId !== backup.keyId)
  // Release 0.6 cannot restore across a failover.
  const hasFailedOver = (last.manifest?.source ?? source).branch !== source.branch
  return {
    shipper: createLogShipper(archive, last.number, follower, end),
    nextBaseMs: isRotated || hasFailedOver ? 0 : last.sinceMs + settings.everyMs,
    isSuccessor,
  }
}
