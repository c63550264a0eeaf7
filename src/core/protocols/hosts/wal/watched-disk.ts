/**
 * Reports file operations that hang. The protocols watch only the writes of their log, so a hang during a start or a snapshot
 * would be silent.
 */
import { DeadlineExceededError } from '../../../errors/errors.ts'
import type { Disk, DiskFile } from '../../../runtime/disk.ts'
import { type OutageContext, trackOutage } from '../../../runtime/lifecycle/outage.ts'

interface Operation {
  readonly name: string
  readonly path: string
  readonly sinceMs: number
}

const hungMs = 10_000

/** @param owner Names the user of the disk in the report, such as `member "a"`. */
export function watchedDisk(context: OutageContext, disk: Disk, owner: string): Disk {
  const { clock, timers } = context.runtime
  const outage = trackOutage(context, { task: `the disk of ${owner}` })
  /** Oldest first. */
  const pending = new Set<Operation>()
  let isCheckScheduled = false

  function scheduleCheck(delayMs: number): void {
    isCheckScheduled = true
    timers.schedule(delayMs, check, { background: true })
  }

  function check(): void {
    isCheckScheduled = false
    const [oldest] = pending
    const waitedMs = oldest === undefined ? 0 : clock.monotonicMs() - oldest.sinceMs
    if (oldest === undefined || waitedMs < hungMs) outage.recovered()
    else {
      const message = `${oldest.name} of ${oldest.path} has not finished in ${Math.round(waitedMs / 1_000)} s`
      outage.failed(new DeadlineExceededError('unknown', message), { next: 'check the volume' })
    }
    if (oldest !== undefined) scheduleCheck(Math.max(1_000, hungMs - waitedMs))
  }

  function watch<Result>(name: string, path: string, call: Promise<Result>): Promise<Result> {
    const operation = { name, path, sinceMs: clock.monotonicMs() }
    const finish = (): void => void pending.delete(operation)
    pending.add(operation)
    if (!isCheckScheduled) scheduleCheck(hungMs)
    call.then(finish, finish)
    return call
  }

  const watchedFile = (path: string, file: DiskFile): DiskFile => ({
    readAt: (...values) => watch('a read', path, file.readAt(...values)),
    writeAt: (...values) => watch('a write', path, file.writeAt(...values)),
    sync: () => watch('a sync', path, file.sync()),
    truncate: (sizeBytes) => watch('the truncation', path, file.truncate(sizeBytes)),
    sizeBytes: () => watch('a stat', path, file.sizeBytes()),
    close: () => watch('the closing', path, file.close()),
  })

  const lock = disk.lock?.bind(disk)
  return {
    ...disk,
    open: async (path, mode) =>
      watchedFile(path, await watch('the opening', path, disk.open(path, mode))),
    rename: (source, target) => watch('the renaming', source, disk.rename(source, target)),
    remove: (path) => watch('the removal', path, disk.remove(path)),
    list: (path) => watch('a listing', path, disk.list(path)),
    makeDirectory: (path) => watch('the creation', path, disk.makeDirectory(path)),
    syncDirectory: (path) => watch('a sync', path, disk.syncDirectory(path)),
    stat: (path) => watch('a stat', path, disk.stat(path)),
    ...(lock && { lock: (folder: string) => watch('the locking', folder, lock(folder)) }),
  }
}
