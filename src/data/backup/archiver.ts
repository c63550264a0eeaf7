/**
 * The archiver runs in the process that holds the lease. It ships the log, takes base backups, verifies each with a restore
 * drill, and deletes expired generations. All its state is in the archive, so it may be killed at any time.
 *
 * A generation ships its log until the next one is complete, so there is no gap between them.
 */
import { CorruptDataError } from '../../errors.ts'
import { exponentialMs } from '../../runtime/backoff.ts'
import { sleep } from '../../runtime/sleep.ts'
import { type Complete, isComplete, isLost, type Manifest, manifestName } from './archive.ts'
import { uploadBase } from './base-upload.ts'
import { type LogShipper, logShipper } from './log-shipper.ts'
import type { OpenBackup } from './open-backup.ts'
import { requireSoleSource } from './ownership.ts'
import { moment } from './recovery-plan.ts'
import { expired } from './retention.ts'
import type { Step } from './status.ts'

const retry = { baseMs: 1_000, capMs: 3_600_000 }

/** Runs until `stopping` aborts or the log cannot be continued. */
export async function runArchiver(backup: OpenBackup, over: AbortSignal): Promise<void> {
  const { node, settings, status, archive, engine } = backup
  const { name, everyMs, logEveryMs, retainMs } = settings
  const { clock, timers, random } = node.runtime
  const broken = new AbortController()
  const signal = AbortSignal.any([over, broken.signal])
  const pause = (delayMs: number) => sleep(timers, Math.max(0, delayMs), { signal }).catch(() => {})
  let current: (Complete & LogShipper) | undefined
  /** After a secret rotation, take a new base backup so that the old secret can be retired soon. */
  let isRotated = false

  async function attempt(step: Step, work: () => Promise<unknown>): Promise<boolean> {
    try {
      signal.throwIfAborted()
      await work()
      status.succeeded(step)
      return true
    } catch (error) {
      if (!signal.aborted) status.failed(step, error)
      return false
    }
  }

  async function resume(): Promise<void> {
    const last = (await archive.generations()).findLast(isComplete)
    const end = last && (await archive.logEnd(last.number))
    if (last === undefined || end === undefined) return
    status.update({ untilMs: end.untilMs })
    const follower = await engine.resume(last.number, end.position)
    if (follower) await archive.markCompleted(last.number)
    isRotated = (await backup.keyIdsOf(last)).some((keyId) => keyId !== backup.keyId)
    if (follower) current = { ...last, ...logShipper(archive, last.number, follower, end) }
  }

  async function ship(): Promise<void> {
    const shipper = current
    if (shipper === undefined) return
    try {
      const untilMs = await status.watch(shipper.ship())
      status.update({ untilMs })
      status.succeeded('log')
      node.observer.measure('backupLagMs', Math.max(0, clock.wallMs() - untilMs), { name })
    } catch (error) {
      if (shipper !== current) return
      status.failed('log', error)
      if (error instanceof CorruptDataError) broken.abort(error)
    }
  }

  /** Frees what earlier generations hold in the database, and deletes those that were never completed. */
  async function clearBefore(number: number): Promise<void> {
    for (const old of await archive.generations()) {
      signal.throwIfAborted()
      if (old.number >= number || old.number === current?.number) continue
      await engine.release(old.number)
      if (!isComplete(old) && !isLost(old)) await archive.remove(old, signal)
    }
  }

  async function newGeneration(): Promise<void> {
    const source = await engine.identify()
    const requireStillSole = await requireSoleSource(backup, source, signal)
    const number = await archive.claim(random.id('backup'))
    await attempt('retention', () => clearBefore(number))
    const follower = await engine.begin(number)
    const shipper = logShipper(archive, number, follower)
    const previous = current
    try {
      const { sinceMs, facts, pieces } = await uploadBase(archive, number, follower, signal)
      while ((await shipper.ship()) < sinceMs) await sleep(timers, 5, { signal })
      await ship()
      await requireStillSole()
      signal.throwIfAborted()
      const manifest: Manifest = { engine: engine.name, pieces, facts, source, logEveryMs }
      const written = archive.write(manifestName({ number, sinceMs }), manifest)
      await written
        .then(() => archive.markCompleted(number))
        .catch((error: unknown) => {
          // The manifest may have been written, so restart and let the archive decide which generation continues.
          status.failed('base', error)
          broken.abort(error)
          throw error
        })
      current = { number, sinceMs, ...shipper }
      isRotated = false
      node.observer.event('backupTaken', { name, generation: number, since: moment(sinceMs) })
    } catch (error) {
      await shipper.close()
      if (!broken.signal.aborted) await engine.release(number).catch(() => {}) // The next attempt retries it.
      throw error
    }
    await previous?.close()
    await ship()
    await attempt('retention', () => clearBefore(number))
    const gap = (await backup.survey()).find(({ beforeMs }) => beforeMs === current?.sinceMs)
    if (gap === undefined) return
    const [after, before] = [gap.afterMs, gap.beforeMs].map(moment)
    node.observer.event('backupInterrupted', { name, after, before })
  }

  /** Verifies the base backup of the newest generation, and the whole log of the previous one. */
  async function drills(): Promise<void> {
    const [newest, previous] = (await archive.generations()).filter(isComplete).reverse()
    if (newest === undefined) return
    if (newest.verifiedMs === undefined) await backup.drill(undefined, signal)
    if (previous === undefined) return
    const end = await archive.logEnd(previous.number)
    if (end === undefined || end.untilMs !== previous.verifiedMs) {
      await backup.drill(undefined, signal, newest.number)
    }
  }

  async function retention(): Promise<void> {
    if (current === undefined) return
    await clearBefore(current.number)
    // Also use the database's clock, so that one wrong clock cannot delete anything.
    const nowMs = Math.min(clock.wallMs(), current.sinceMs)
    for (const old of expired(await archive.generations(), nowMs - retainMs)) {
      await archive.remove(old, signal)
      node.observer.event('backupExpired', { name, generation: old.number })
    }
    await backup.survey()
  }

  async function maintain(): Promise<void> {
    const dueInMs = (): number =>
      current && !isRotated ? current.sinceMs + everyMs - clock.wallMs() : 0
    for (let failures = 0; !signal.aborted; ) {
      const hasBase = dueInMs() > 0 || (await attempt('base', newGeneration))
      const isVerified = hasBase && (await attempt('drill', drills))
      const isTidy = hasBase && (await attempt('retention', retention))
      failures = isVerified && isTidy ? 0 : failures + 1
      const retryMs = failures > 0 ? exponentialMs(retry, failures) : everyMs
      // Without a generation nothing is backed up, so that is tried again soon.
      await pause(Math.min(retryMs, hasBase ? dueInMs() : current ? everyMs : 30_000))
    }
  }

  async function follow(): Promise<void> {
    // One more round runs after the abort, to ship what was written until the node stopped.
    for (let isLast = false; !isLast && !broken.signal.aborted; await pause(logEveryMs)) {
      isLast = signal.aborted
      await ship()
    }
  }

  await backup.survey()
  await resume()
  status.succeeded('start')
  await Promise.all([maintain(), follow()])
  await current?.close()
}
