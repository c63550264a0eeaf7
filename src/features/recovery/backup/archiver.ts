/**
 * The archiver runs in the process that holds the lease. All that it must remember is in the archive, so it may be
 * killed at any time. A generation is one base backup and the log that follows it.
 *
 * Three loops run side by side, and share `current`, the newest complete generation:
 *
 * - `shipContinuously` uploads the new log of `current`.
 * - `maintain` takes a base backup when one is due, verifies it with a restore drill, and deletes expired generations.
 *   Only this loop replaces `current`, so the others check after each `await` that their generation is still the
 *   current one.
 * - `checkContinuously` checks that `current` is intact in the archive, and makes a base backup due if it is not.
 *
 * A generation ships its log until the next one is complete, so there is no gap between them. After a failover, it gets
 * that log from the new primary.
 */

import { CorruptDataError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { BaseBackup, LogFollower } from '../../../core/ports/data/backup-engine.ts'
import { exponentialMs } from '../../../core/runtime/backoff.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import {
  type Archive,
  baseName,
  type CompleteGeneration,
  type Generation,
  isComplete,
  isManifestLost,
  type LogEnd,
  type Manifest,
  manifestName,
} from './archive.ts'
import { createLogShipper, type LogShipper } from './log-shipper.ts'
import type { OpenBackup } from './open-backup.ts'
import { isLogSource, type NewestGeneration, readNewest, requireSoleSource } from './ownership.ts'
import { formatTime } from './recovery-plan.ts'
import type { Step } from './status.ts'

const retry = { baseMs: 1_000, capMs: 3_600_000 }
/** Without a generation nothing is backed up, so that is tried again soon. */
const unprotectedRetryMs = 30_000

/** A check is three requests, so it runs once for a dozen uploads of the log. */
const checkEveryMs = (logEveryMs: number): number =>
  Math.min(Math.max(12 * logEveryMs, 1_000), 60_000)

/** This is no failure of the backup: the archiver starts again on the new primary. */
const hasMoved = (error: unknown): boolean =>
  error instanceof UnavailableError && error.details?.hasMoved === true
const endsLog = (error: unknown): boolean => error instanceof CorruptDataError || hasMoved(error)

/** Runs until `stopping` aborts or the log cannot be continued. */
export async function runArchiver(backup: OpenBackup, stopping: AbortSignal): Promise<void> {
  const { node, settings, status, archive, engine } = backup
  const { name, everyMs, logEveryMs, retainMs } = settings
  const { clock, timers, random } = node.runtime
  /** Aborts when the log cannot be continued. The caller then starts a new archiver, which reads the archive afresh. */
  const broken = new AbortController()
  const signal = anySignal([stopping, broken.signal])
  const pause = (delayMs: number) => sleep(timers, Math.max(0, delayMs), { signal }).catch(() => {})
  let current: (CompleteGeneration & LogShipper) | undefined
  let nextBaseMs = 0
  /** The log of a damaged generation is still shipped, in case it can be repaired, but it does not count as archived. */
  let isDamaged = false
  /** The generations that were found damaged since the drills last passed. */
  let damagedInRow = 0
  const maintenance = notifier(timers)
  /** The archive has every commit before this time. */
  let archivedMs: number | undefined

  /** Also called while nothing is shipped, so that an alert on the lag fires. */
  function measureLag(): void {
    if (archivedMs === undefined) return
    node.observer.measure('backupLagMs', Math.max(0, clock.wallMs() - archivedMs), { name })
  }

  /** Runs a step and reports its result to the status. @returns whether it succeeded. */
  async function attempt(step: Step, work: () => Promise<unknown>): Promise<boolean> {
    try {
      signal.throwIfAborted()
      await work()
      status.onSuccess(step)
      return true
    } catch (error) {
      if (!signal.aborted && !hasMoved(error)) status.onFailure(step, error)
      return false
    }
  }

  /** Makes the archive's newest generation the current one, if the database still has the log that continues it. */
  async function resume(): Promise<void> {
    const last = await readNewest(backup)
    const end = last?.end
    if (last === undefined || end === undefined) return
    archivedMs = end.untilMs
    status.update({ untilMs: archivedMs })
    measureLag()
    const resumed = await resumeGeneration(backup, last, end, signal)
    if (resumed === undefined) return
    nextBaseMs = resumed.nextBaseMs
    current = { ...last, ...resumed.shipper }
    // Otherwise the next generation would take this log for that of another database.
    if (resumed.isSuccessor) await ship()
  }

  async function ship(): Promise<void> {
    const shipper = current
    if (shipper === undefined) return
    try {
      const untilMs = await status.watch(shipper.ship())
      if (!isDamaged) {
        archivedMs = untilMs
        status.update({ untilMs })
      }
      status.onSuccess('log')
    } catch (error) {
      if (shipper !== current) return
      if (!hasMoved(error)) status.onFailure('log', error)
      if (endsLog(error)) broken.abort(error)
    }
  }

  /** Frees what earlier generations hold in the database, and deletes those that were never completed. */
  async function clearBefore(number: number): Promise<void> {
    for (const old of await archive.generations()) {
      signal.throwIfAborted()
      if (old.number >= number || old.number === current?.number) continue
      await engine.release(old.number)
      if (!isComplete(old) && !isManifestLost(old)) await archive.remove(old, signal)
    }
  }

  /** A database retains only so much log, so that of the new generation is shipped during the copy. */
  async function uploadBaseAndLog(number: number, follower: LogFollower, shipper: LogShipper) {
    const ended = new AbortController()
    const copying = anySignal([signal, ended.signal])
    async function shipMeanwhile(): Promise<void> {
      for (;;) {
        await sleep(timers, logEveryMs, { signal: copying }).catch(() => {})
        if (copying.aborted) return
        try {
          await status.watch(shipper.ship())
          if (current === undefined) status.onSuccess('log')
        } catch (error) {
          if (endsLog(error)) throw error
          status.onFailure('log', error)
        }
      }
    }
    const [base, log] = await Promise.allSettled([
      uploadBase(archive, number, follower, copying).finally(() => ended.abort()),
      shipMeanwhile().finally(() => ended.abort()),
    ])
    if (log.status === 'rejected') throw log.reason
    if (base.status === 'rejected') throw base.reason
    return base.value
  }

  async function createGeneration(): Promise<void> {
    await engine.requirePrimary?.()
    const source = await engine.identify()
    const requireStillSole = await requireSoleSource(backup, source, signal)
    const number = await archive.claim(random.id('backup'))
    await attempt('retention', () => clearBefore(number))
    const follower = await engine.begin(number)
    const shipper = createLogShipper(archive, number, follower)
    const previous = current
    try {
      const { sinceMs, facts, pieces } = await uploadBaseAndLog(number, follower, shipper)
      // Before the manifest completes the generation, both its log and that of the previous one must reach its start.
      while ((await shipper.ship()) < sinceMs) await sleep(timers, 5, { signal })
      await ship()
      if ((await engine.identify()).branch !== source.branch) {
        throw new UnavailableError('the database was replaced during its base backup')
      }
      await requireStillSole()
      signal.throwIfAborted()
      const origin = { engine: engine.name, source, addresses: await engine.addresses?.() }
      const manifest: Manifest = { ...origin, pieces, facts, logEveryMs }
      const written = archive.write(manifestName({ number, sinceMs }), manifest)
      await written
        .then(() => archive.markCompleted(number))
        .catch((error: unknown) => {
          // The manifest may have been written, so restart and let the archive decide which generation continues.
          status.onFailure('base', error)
          broken.abort(error)
          throw error
        })
      current = { number, sinceMs, ...shipper }
      nextBaseMs = sinceMs + everyMs
      isDamaged = false
      status.onSuccess('check')
      node.observer.event('backupTaken', { name, generation: number, since: formatTime(sinceMs) })
    } catch (error) {
      await shipper.close()
      if (!broken.signal.aborted) await engine.release(number).catch(() => {}) // The next attempt retries it.
      throw error
    }
    await previous?.close()
    await ship()
    await attempt('retention', () => clearBefore(number))
    await reportGap(backup, current.sinceMs)
  }

  async function applyRetention(): Promise<void> {
    if (current === undefined) return
    await clearBefore(current.number)
    // Also use the database's clock, so that one wrong clock cannot delete anything.
    const nowMs = Math.min(clock.wallMs(), current.sinceMs)
    for (const old of findExpired(await archive.generations(), nowMs - retainMs)) {
      await archive.remove(old, signal)
      node.observer.event('backupExpired', { name, generation: old.number })
    }
    await backup.refreshStatus()
  }

  async function maintain(): Promise<void> {
    const dueInMs = (): number => nextBaseMs - clock.wallMs()
    for (let failures = 0; !signal.aborted; ) {
      const hasBase = dueInMs() > 0 || (await attempt('base', createGeneration))
      const isVerified = hasBase && (await attempt('drill', () => runDrills(backup, signal)))
      const isPruned = hasBase && (await attempt('retention', applyRetention))
      if (isVerified && !isDamaged) damagedInRow = 0
      failures = isVerified && isPruned ? 0 : failures + 1
      const retryMs = failures > 0 ? exponentialMs(retry, failures) : everyMs
      const withoutBaseMs = current && !isDamaged ? everyMs : unprotectedRetryMs
      const limitMs = hasBase ? dueInMs() : withoutBaseMs
      await maintenance.wait({ timeoutMs: Math.max(0, Math.min(retryMs, limitMs)), signal })
    }
  }

  /** Checks the base backup. The log is left to drills and `wait()`, because its listing is long. */
  async function checkCurrent(): Promise<void> {
    const checked = current
    if (checked === undefined || isDamaged) return
    try {
      await archive.requireIntact(checked, 0)
      status.onSuccess('check')
    } catch (error) {
      if (checked !== current || signal.aborted) return
      status.onFailure('check', error)
      if (!(error instanceof CorruptDataError)) return
      isDamaged = true
      await backup.markDamaged(checked.number)
      if (checked !== current) return
      // A store that damages every generation must not be filled with them.
      const delayMs = damagedInRow > 0 ? exponentialMs(retry, damagedInRow) : 0
      damagedInRow += 1
      nextBaseMs = Math.min(nextBaseMs, clock.wallMs() + delayMs)
      maintenance.notify()
    }
  }

  async function checkContinuously(): Promise<void> {
    for (; !signal.aborted; await pause(checkEveryMs(logEveryMs))) await checkCurrent()
  }

  async function shipContinuously(): Promise<void> {
    // One more round runs after the abort, to ship what was written until the node stopped.
    for (let isLast = false; !isLast && !broken.signal.aborted; await pause(logEveryMs)) {
      isLast = signal.aborted
      await ship()
      measureLag()
    }
  }

  await backup.refreshStatus()
  await resume()
  status.onSuccess('start')
  await Promise.all([maintain(), shipContinuously(), checkContinuously()])
  await current?.close()
}

/** Reports a time before the generation that begins at `sinceMs` to which no restore is possible. */
async function reportGap(backup: OpenBackup, sinceMs: number): Promise<void> {
  const gap = (await backup.refreshStatus()).find(({ beforeMs }) => beforeMs === sinceMs)
  if (gap === undefined) return
  const after = formatTime(gap.afterMs)
  const before = formatTime(gap.beforeMs)
  backup.node.observer.event('backupInterrupted', { name: backup.settings.name, after, before })
}

/** Verifies the base backup of the newest generation, and the whole log of the previous one. */
async function runDrills(backup: OpenBackup, signal: AbortSignal): Promise<void> {
  const { archive } = backup
  const [newest, previous] = (await archive.generations()).filter(isComplete).reverse()
  if (newest === undefined) return
  if (newest.verifiedMs === undefined) await backup.drill(undefined, signal)
  if (previous === undefined || previous.isDamaged) return
  const end = await archive.readLogEnd(previous.number)
  if (end === undefined || end.untilMs !== previous.verifiedMs) {
    await backup.drill(undefined, signal, newest.number)
  }
}

/** Of Node's four threads for compression and files, one stays free for the service. */
const uploadsMax = 3

/**
 * Uploads a base backup a few pieces at a time, so that reading, compressing and sending overlap.
 * Returns when the archive has every piece.
 */
async function uploadBase(
  archive: Archive,
  generation: number,
  follower: LogFollower,
  signal: AbortSignal,
): Promise<BaseBackup & { readonly pieces: number }> {
  const uploads: Promise<void>[] = []
  let pieces = 0
  async function write(bytes: Uint8Array): Promise<void> {
    pieces += 1
    const upload = archive.write(baseName(generation, pieces), {}, bytes)
    upload.catch(() => {}) // It is awaited later.
    uploads.push(upload)
    if (uploads.length === uploadsMax) await uploads.shift()
  }
  try {
    const base = await follower.copyBase(write, signal)
    await Promise.all(uploads)
    return { ...base, pieces }
  } finally {
    await Promise.allSettled(uploads)
  }
}

interface Resumed {
  readonly shipper: LogShipper
  readonly nextBaseMs: number
  /** The archive has none of this server's log yet. */
  readonly isSuccessor: boolean
}

/**
 * Continues the newest generation when an archiver starts: on the same database, or after a failover on its successor.
 * @returns `undefined` if the database does not have the log after `end`.
 */
async function resumeGeneration(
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

/**
 * Retention policy: which generations no restore needs any more.
 * A generation expires only when a later one reaches back to `horizonMs` and has passed a drill and is not damaged, so
 * nothing is deleted while backups or drills fail.
 * @param generations oldest first.
 */
export function findExpired(
  generations: readonly Generation[],
  horizonMs: number,
): readonly Generation[] {
  const oldestNeeded = generations.findLastIndex(
    ({ sinceMs = Infinity, verifiedMs, isDamaged }) =>
      sinceMs <= horizonMs && verifiedMs !== undefined && !isDamaged,
  )
  return generations.slice(0, Math.max(0, oldestNeeded))
}
