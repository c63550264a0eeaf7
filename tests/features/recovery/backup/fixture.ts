/** Backups for tests, a writer that never rests, and the checker that compares a restore with what the writer saw. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished } from 'vitest'
import { type Backup, type BackupOptions, backup } from '../../../../src/api/data.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import type { Driver, ObjectStorage, ObjectStore } from '../../../../src/api/ports.ts'
import { holdfast } from '../../../../src/index.ts'
import { until } from '../../../../src/testing/engines/until.ts'
import { freshFolder, type Ledger, totals, transfer } from './databases.ts'

export const isFull = process.env.HOLDFAST_TEST_ENGINES === 'all'
export const eventually = <T>(what: string, request: () => T | Promise<T>) =>
  until(what, 180_000, request)
const timing = { everyMs: 3_600_000, retainMs: 3_600_000, logEveryMs: 40, ttlMs: 600_000 }

export function defined(
  { from }: Pick<Ledger, 'from'>,
  options: Partial<BackupOptions> = {},
  leases?: Driver<'leases'>,
) {
  const folder = freshFolder()
  const events: Record<string, unknown>[] = []
  const lagsMs: number[] = []
  const observe = [
    {
      event: (event: string, fields = {}) => void events.push({ event, ...fields }),
      measure: (name: string, value: number) => void (name === 'backupLagMs' && lagsMs.push(value)),
    },
  ]
  const node = holdfast({
    namespace: 'bank',
    otherwise: sqlite(join(folder, 'node.db')),
    ...(leases && { leases }),
    observe,
  })
  const stop = () => node.stop({ drainMs: 100_000 })
  onTestFinished(stop)
  return {
    node,
    folder,
    events,
    lagsMs,
    stop,
    nightly: backup(node, 'ledger', { from, to: files(folder), ...timing, ...options }),
    archive: join(folder, 'holdfast/backups/bank/ledger'),
    seen: (name: string, count = 1) =>
      eventually(name, () => events.filter(({ event }) => event === name).length >= count),
  }
}

/** Each process has leases of its own, so each believes that it is the only one. */
export function backupProcess(
  { address }: Ledger,
  folder: string,
  program = 'tests/features/recovery/backup/backup.live-child.mjs',
) {
  const settings = JSON.stringify({ address, folder, own: freshFolder(), timing })
  const child = fork(program, [settings], { execArgv: [] })
  const ended = once(child, 'exit')
  async function kill(): Promise<void> {
    child.kill('SIGKILL')
    await ended
  }
  onTestFinished(kill)
  return { child, kill }
}

/** A real folder whose writes pass through `create`, which may delay them, fail them or lose their answers. */
export function intercepted(
  create: (write: () => Promise<boolean>, key: string) => Promise<boolean>,
): ObjectStorage {
  const real = files(freshFolder())
  return {
    async objectStore(): Promise<ObjectStore> {
      const store = await real.objectStore()
      return { ...store, create: (key, bytes) => create(() => store.create(key, bytes), key) }
    },
  }
}

export async function windows(nightly: Backup) {
  const found = []
  for await (const window of nightly.list()) found.push(window)
  return found
}

export function writer(ledger: Ledger) {
  const history: { beganMs: number; endedMs: number }[] = []
  let isStopped = false
  const writing = (async () => {
    for (; !isStopped; await sleep(2)) {
      const beganMs = Date.now()
      await ledger.run(transfer(history.length + 1))
      history.push({ beganMs, endedMs: Date.now() })
    }
  })()
  function stop(): Promise<void> {
    isStopped = true
    return writing
  }
  onTestFinished(stop)
  async function more(): Promise<void> {
    const wanted = history.length + 10
    await eventually('it has written more', () => history.length >= wanted)
  }
  return {
    stop,
    /** A moment with transfers just before it and just after it. */
    async moment(): Promise<Date> {
      await more()
      const at = new Date()
      await more()
      return at
    },
    async expectRestored(nightly: Backup, at: Date): Promise<Date> {
      const into = join(freshFolder(), 'restored')
      const { reached } = await nightly.restore({ into, at })
      const found = await ledger.askRestored(into, totals)
      const count = Number(found?.count)
      expect(found).toEqual({ count, last: count, paid: count, received: count })
      expect(+reached).toBeLessThanOrEqual(+at)
      const returned = history.filter(({ endedMs }) => endedMs < +reached)
      expect(count, 'all that had returned').toBeGreaterThanOrEqual(returned.length)
      const begun = history.filter(({ beganMs }) => beganMs < +at)
      expect(count, 'none that began later').toBeLessThanOrEqual(begun.length)
      return reached
    },
  }
}
