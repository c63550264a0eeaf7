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
/** The log cannot be continued after this error, so a retry is useless. */
const endsLog = (error: unknown): boolean => error instanceof CorruptDataError || hasMoved(error)

/** Runs until `stopping` aborts or the log cannot be continued. */
export function runArchiver(backup: OpenBackup, stopping: AbortSignal): Promise<void> {
  return new Archiver(backup, stopping).run()
}

class Archiver {
  readonly #backup: OpenBackup
  /** Aborts when the log cannot be continued. The caller then starts a new archiver, which reads the archive afresh. */
  readonly #broken = new AbortController()
  /** Aborts when the node stops or the archiver is broken. */
  readonly #signal: AbortSignal
  /** Wakes `maintain` early. */
  readonly #maintenance: ReturnType<typeof notifier>
  /** Unset until a generation has been resumed or completed. */
  #current: (CompleteGeneration & LogShipper) | undefined
  /** When the next base backup is due, by the wall clock. */
  #nextBaseMs = 0
  /** The log of a damaged generation is still shipped, in case it can be repaired, but it does not count as archived. */
  #isDamaged = false
  /** The generations that were found damaged since the drills last passed. */
  #damagedInRow = 0
  /** The archive has every commit before this time. */
  #archivedMs: number | undefined

  constructor(backup: OpenBackup, stopping: AbortSignal) {
    this.#backup = backup
    this.#signal = anySignal([stopping, this.#broken.signal])
    this.#maintenance = notifier(backup.node.runtime.timers)
  }

  async run(): Promise<void> {
    const { status } = this.#backup
    await this.#backup.refreshStatus()
    await this.#resume()
    status.onSuccess('start')
    await Promise.all([this.#maintain(), this.#shipContinuously(), this.#checkContinuously()])
    await this.#current?.close()
  }

  /** Also called while nothing is shipped, so that an alert on the lag fires. */
  #measureLag(): void {
    const { node } = this.#backup
    const { name } = this.#backup.settings
    const { clock } = this.#backup.node.runtime
    if (this.#archivedMs === undefined) return
    node.observer.measure('backupLagMs', Math.max(0, clock.wallMs() - this.#archivedMs), { name })
  }

  /** Runs a step and reports its result to the status. @returns whether it succeeded. */
  async #attempt(step: Step, work: () => Promise<unknown>): Promise<boolean> {
    const { status } = this.#backup
    try {
      this.#signal.throwIfAborted()
      await work()
      status.onSuccess(step)
      return true
    } catch (error) {
      if (!this.#signal.aborted && !hasMoved(error)) status.onFailure(step, error)
      return false
    }
  }

  /** Makes the archive's newest generation the current one, if the database still has the log that continues it. */
  async #resume(): Promise<void> {
    const { status } = this.#backup
    const last = await readNewest(this.#backup)
    const end = last?.end
    if (last === undefined || end === undefined) return
    this.#archivedMs = end.untilMs
    status.update({ untilMs: this.#archivedMs })
    this.#measureLag()
    const resumed = await resumeGeneration(this.#backup, last, end, this.#signal)
    if (resumed === undefined) return
    this.#nextBaseMs = resumed.nextBaseMs
    this.#current = { ...last, ...resumed.shipper }
    // Otherwise the next generation would take this log for that of another database.
    if (resumed.isSuccessor) await this.#ship()
  }

  /** Uploads the new log of `current`. A failure goes to the status and is not thrown. */
  async #ship(): Promise<void> {
    const { status } = this.#backup
    const shipper = this.#current
    if (shipper === undefined) return
    try {
      const untilMs = await status.watch(shipper.ship())
      if (!this.#isDamaged) {
        this.#archivedMs = untilMs
        status.update({ untilMs })
      }
      status.onSuccess('log')
    } catch (error) {
      // The generation was replaced and closed meanwhile, so its failure does not matter.
      if (shipper !== this.#current) return
      if (!hasMoved(error)) status.onFailure('log', error)
      if (endsLog(error)) this.#broken.abort(error)
    }
  }

  /** Frees what earlier generations hold in the database, and deletes those that were never completed. */
  async #clearBefore(number: number): Promise<void> {
    const { archive, engine } = this.#backup
    for (const old of await archive.generations()) {
      this.#signal.throwIfAborted()
      if (old.number >= number || old.number === this.#current?.number) continue
      await engine.release(old.number)
      if (!isComplete(old) && !isManifestLost(old)) await archive.remove(old, this.#signal)
    }
  }

  /** A database retains only so much log, so that of the new generation is shipped during the copy. */
  async #uploadBaseAndLog(number: number, follower: LogFollower, shipper: LogShipper) {
    const { status, archive } = this.#backup
    const { logEveryMs } = this.#backup.settings
    const { timers } = this.#backup.node.runtime
    const ended = new AbortController()
    const copying = anySignal([this.#signal, ended.signal])
    const shipMeanwhile = async (): Promise<void> => {
      for (;;) {
        await sleep(timers, logEveryMs, { signal: copying }).catch(() => {})
        if (copying.aborted) return
        try {
          await status.watch(shipper.ship())
          if (this.#current === undefined) status.onSuccess('log')
        } catch (error) {
          if (endsLog(error)) throw error
          status.onFailure('log', error)
        }
      }
    }
    // Whichever ends first stops the other. A failure of the log comes first, since it has then aborted the copy.
    const [base, log] = await Promise.allSettled([
      uploadBase(archive, number, follower, copying).finally(() => ended.abort()),
      shipMeanwhile().finally(() => ended.abort()),
    ])
    if (log.status === 'rejected') throw log.reason
    if (base.status === 'rejected') throw base.reason
    return base.value
  }

  /**
   * Takes a base backup, and makes it the current generation. The manifest is the commit point: without one, the
   * generation is incomplete, no restore uses it, and `clearBefore` deletes it. So everything that could invalidate the
   * copy is checked right before the manifest is written, and the previous generation is closed only afterwards.
   */
  async #createGeneration(): Promise<void> {
    const { node, status, archive, engine } = this.#backup
    const { name, everyMs, logEveryMs } = this.#backup.settings
    const { timers, random } = this.#backup.node.runtime
    await engine.requirePrimary?.()
    const source = await engine.identify()
    const requireStillSole = await requireSoleSource(this.#backup, source, this.#signal)
    const number = await archive.claim(random.id('backup'))
    await this.#attempt('retention', () => this.#clearBefore(number))
    const follower = await engine.begin(number)
    const shipper = createLogShipper(archive, number, follower)
    const previous = this.#current
    try {
      const { sinceMs, facts, pieces } = await this.#uploadBaseAndLog(number, follower, shipper)
      // Before the manifest completes the generation, both its log and that of the previous one must reach its start.
      while ((await shipper.ship()) < sinceMs) await sleep(timers, 5, { signal: this.#signal })
      await this.#ship()
      if ((await engine.identify()).branch !== source.branch) {
        throw new UnavailableError('the database was replaced during its base backup')
      }
      await requireStillSole()
      this.#signal.throwIfAborted()
      const origin = { engine: engine.name, source, addresses: await engine.addresses?.() }
      const manifest: Manifest = { ...origin, pieces, facts, logEveryMs }
      await this.#commitGeneration(number, sinceMs, manifest)
      this.#current = { number, sinceMs, ...shipper }
      this.#nextBaseMs = sinceMs + everyMs
      this.#isDamaged = false
      status.onSuccess('check')
      node.observer.event('backupTaken', { name, generation: number, since: formatTime(sinceMs) })
    } catch (error) {
      await shipper.close()
      // A broken archiver may have completed the generation, whose log the database must then keep. If the release
      // fails, the next attempt repeats it.
      if (!this.#broken.signal.aborted) await engine.release(number).catch(() => {})
      throw error
    }
    await previous?.close()
    await this.#ship()
    await this.#attempt('retention', () => this.#clearBefore(number))
    await reportGap(this.#backup, this.#current.sinceMs)
  }

  async #commitGeneration(number: number, sinceMs: number, manifest: Manifest) {
    const { status, archive } = this.#backup
    try {
      await archive.write(manifestName({ number, sinceMs }), manifest)
      await archive.markCompleted(number)
    } catch (error) {
      // The manifest may have been written, so restart and let the archive decide which generation continues.
      status.onFailure('base', error)
      this.#broken.abort(error)
      throw error
    }
  }

  async #applyRetention(): Promise<void> {
    const { node, archive } = this.#backup
    const { name, retainMs } = this.#backup.settings
    const { clock } = this.#backup.node.runtime
    if (this.#current === undefined) return
    await this.#clearBefore(this.#current.number)
    // Also use the database's clock, so that one wrong clock cannot delete anything.
    const nowMs = Math.min(clock.wallMs(), this.#current.sinceMs)
    for (const old of findExpired(await archive.generations(), nowMs - retainMs)) {
      await archive.remove(old, this.#signal)
      node.observer.event('backupExpired', { name, generation: old.number })
    }
    await this.#backup.refreshStatus()
  }

  async #maintain(): Promise<void> {
    const { everyMs } = this.#backup.settings
    const { clock } = this.#backup.node.runtime
    const dueInMs = (): number => this.#nextBaseMs - clock.wallMs()
    let failures = 0
    while (!this.#signal.aborted) {
      const isBaseDue = dueInMs() <= 0
      const hasBase = isBaseDue ? await this.#attempt('base', () => this.#createGeneration()) : true
      let hasFailed = !hasBase
      if (hasBase) {
        const isVerified = await this.#attempt('drill', () => runDrills(this.#backup, this.#signal))
        // Retention is safe after a failed drill, because `findExpired` relies only on verified generations.
        const isPruned = await this.#attempt('retention', () => this.#applyRetention())
        if (isVerified && !this.#isDamaged) this.#damagedInRow = 0
        hasFailed = !isVerified || !isPruned
      }
      failures = hasFailed ? failures + 1 : 0
      const retryMs = hasFailed ? exponentialMs(retry, failures) : everyMs
      // The backoff ends when the next base backup is due, and early while there is no sound generation.
      const isProtected = this.#current !== undefined && !this.#isDamaged
      const withoutBaseMs = isProtected ? everyMs : unprotectedRetryMs
      const limitMs = hasBase ? dueInMs() : withoutBaseMs
      await this.#maintenance.wait({
        timeoutMs: Math.max(0, Math.min(retryMs, limitMs)),
        signal: this.#signal,
      })
    }
  }

  /** Checks the base backup. The log is left to drills and `wait()`, because its listing is long. */
  async #checkCurrent(): Promise<void> {
    const { status, archive } = this.#backup
    const { clock } = this.#backup.node.runtime
    const checked = this.#current
    if (checked === undefined || this.#isDamaged) return
    try {
      await archive.requireIntact(checked, 0)
      status.onSuccess('check')
    } catch (error) {
      if (checked !== this.#current || this.#signal.aborted) return
      status.onFailure('check', error)
      if (!(error instanceof CorruptDataError)) return
      this.#isDamaged = true
      await this.#backup.markDamaged(checked.number)
      if (checked !== this.#current) return
      // A store that damages every generation must not be filled with them.
      const delayMs = this.#damagedInRow > 0 ? exponentialMs(retry, this.#damagedInRow) : 0
      this.#damagedInRow += 1
      this.#nextBaseMs = Math.min(this.#nextBaseMs, clock.wallMs() + delayMs)
      this.#maintenance.notify()
    }
  }

  async #checkContinuously(): Promise<void> {
    const { logEveryMs } = this.#backup.settings
    while (!this.#signal.aborted) {
      await this.#checkCurrent()
      await this.#pause(checkEveryMs(logEveryMs))
    }
  }

  async #shipContinuously(): Promise<void> {
    const { logEveryMs } = this.#backup.settings
    // One more round runs after the abort, to ship what was written until the node stopped.
    let isLast = false
    while (!isLast && !this.#broken.signal.aborted) {
      isLast = this.#signal.aborted
      await this.#ship()
      this.#measureLag()
      await this.#pause(logEveryMs)
    }
  }

  /** Ends early, without an error, when the archiver stops. */
  #pause(delayMs: number): Promise<void> {
    const { timers } = this.#backup.node.runtime
    return sleep(timers, Math.max(0, delayMs), { signal: this.#signal }).catch(() => {})
  }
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
