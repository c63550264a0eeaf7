/** The footprint of the shop over time: what its long-lived processes hold, and what lies in its folder. */
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { addPoint, measure } from './curves.ts'
import type { Probed } from './probe.ts'

export const heapSlackMb = 1

/** Of the orders since the last sample. */
export interface Traffic {
  readonly rate: number
  readonly timesMs: readonly number[]
}

export function footprint(dataFolder: string, probeFolder: string) {
  const measures = {
    heapMb: measure('Heap after garbage collection, without code, MB', { amount: heapSlackMb }),
    residentMb: measure('Resident memory, MB', { amount: 10, share: 0.1 }),
    handles: measure('File descriptors and threads', { amount: 8 }),
    files: measure('Number of files', { amount: 5 }),
    // Databases and their write-ahead logs keep the size of their busiest moment, so they rise in steps.
    data: measure('Data, MB', { amount: 0.1, share: 0.1 }),
    wal: measure('Write-ahead logs, MB', { amount: 8, share: 0.1 }),
    logs: measure('Log lines, MB (rotated at 16 MB a file; not judged)'),
    load: measure('Orders a second'),
    latency: measure('Median time from an order to its end, ms', { amount: 20, share: 0.5 }),
  }

  const add = (key: keyof typeof measures, name: string, minute: number, value: number): void =>
    addPoint(measures[key], name, minute, value)

  function sample(
    minute: number,
    pids: ReadonlyMap<string, number | null>,
    { rate, timesMs }: Traffic,
  ): void {
    add('load', 'accepted', minute, rate)
    const medianMs = timesMs.toSorted((one, other) => one - other)[timesMs.length >> 1]
    if (medianMs !== undefined) add('latency', 'all', minute, medianMs)
    for (const [instance, pid] of pids) {
      const path = `${probeFolder}/${pid}`
      if (!existsSync(path)) continue
      const probed: Probed = JSON.parse(readFileSync(path, 'utf8'))
      for (const key of ['heapMb', 'residentMb', 'handles'] as const)
        add(key, instance, minute, probed[key])
    }
    for (const [name, megabytes] of filesIn(dataFolder)) {
      add('files', 'all', minute, 1)
      if (name.endsWith('-wal')) add('wal', 'all', minute, megabytes)
      else if (/\.log(\.1)?$/.test(name)) add('logs', 'all', minute, megabytes)
      else add('data', name.endsWith('.db') ? name : 'other files', minute, megabytes)
    }
  }

  return { measures: Object.values(measures), sample }
}

/** Files and folders come and go while it looks. */
function* filesIn(folder: string): Iterable<readonly [name: string, megabytes: number]> {
  try {
    for (const name of readdirSync(folder)) {
      const found = statSync(`${folder}/${name}`, { throwIfNoEntry: false })
      if (found !== undefined) yield [name, found.size / 1e6]
      if (found?.isDirectory()) yield* filesIn(`${folder}/${name}`)
    }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
  }
}
