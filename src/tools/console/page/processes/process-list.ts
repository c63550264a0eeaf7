/**
 * Lists processes with their usage and state: unhealthy ones first, then busy ones.
 */
import { memoizeByView, readSections } from '../data/published.ts'
import type { ConsoleView, ProcessView } from '../data/view.ts'
import type { IconName, Tone } from '../parts/icon.tsx'
import { byName } from '../parts/rows.tsx'

interface Usage {
  readonly cpuPercent: number
  readonly memoryBytes: number
  readonly loopBusyPercent: number
  readonly loopDelayMs?: number
}

export interface Process extends ProcessView {
  /** The state to display. */
  readonly shown: string
  readonly usage: Usage | undefined
  /** Whether its snapshot is stale. */
  readonly old: boolean
}

/** Above this share of time in the event loop, callers wait. */
export const busyPercent = 90

const ranks = [
  'quarantined',
  'gone',
  'unreachable',
  'paused',
  'resting',
  'silent',
  'starting',
  'overloaded',
]

export const stateIcons: Readonly<Record<string, readonly [IconName, Tone]>> = {
  ready: ['ok', ''],
  quarantined: ['bad', 'bad'],
  paused: ['pause', 'warn'],
  resting: ['wait', 'warn'],
  gone: ['bad', 'warn'],
  unreachable: ['warn', 'warn'],
  silent: ['warn', 'warn'],
  overloaded: ['warn', 'warn'],
  starting: ['wait', ''],
  stopping: ['wait', ''],
  stopped: ['wait', ''],
}

export const selectProcesses: (view: ConsoleView) => readonly Process[] = memoizeByView((view) => {
  const usages = new Map(
    readSections<Usage>(view, 'process').map((section) => [section.instance, section]),
  )
  return view.processes
    .map((process) => {
      const { part: usage, old = false } = usages.get(process.instance) ?? {}
      return { ...process, usage, old, shown: displayState(process, old, usage) }
    })
    .sort(
      (a, b) =>
        rank(a) - rank(b) ||
        Number(isBusy(b)) - Number(isBusy(a)) ||
        byName(a.instance, b.instance),
    )
})

/** The engines that processes have asked for a port. */
export const selectEngines: (view: ConsoleView) => readonly string[] = memoizeByView((view) => {
  const served = readSections<Readonly<Record<string, string>>>(view, 'engines')
  return [...new Set(served.flatMap(({ part }) => Object.values(part)))].sort()
})

function displayState(process: ProcessView, old: boolean, usage?: Usage): string {
  const { state, paused, pid, startedAtMs, answeredAtMs = 0 } = process
  if (paused && pid !== null) return 'paused'
  if (state !== 'ready') return state
  // A process that has just started has not sent a snapshot yet.
  if (old && answeredAtMs > startedAtMs) return 'silent'
  return !old && (usage?.loopBusyPercent ?? 0) >= busyPercent ? 'overloaded' : 'ready'
}

function rank({ shown }: Process): number {
  const at = ranks.indexOf(shown)
  return at < 0 ? ranks.length : at
}

/** Only a clear difference moves a row: a list that reorders itself all the time cannot be read. */
const isBusy = ({ usage }: Process): boolean => (usage?.loopBusyPercent ?? 0) > 50
