/**
 * Distributed cron: of all processes that define a schedule, one runs each due time.
 *
 * Promised: a due time whose run has ended does not run again, and one whose process died runs again, under the same id.
 * Not promised: that two processes never run it at the same time. A process can be paused for longer than `ttlMs`, so give
 * the id to what must happen once. Due times are those of your machines' clocks: who is wrong about the time runs at the
 * wrong time, but nothing runs twice for it.
 */

import {
  requireFunction,
  requireGiven,
  requireInteger,
  requireNode,
  requireOneOf,
  requireText,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Running } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { dueTimes } from './due-times.ts'
import { schedulePart } from './schedule-part.ts'

export interface ScheduledRun {
  /** When it was to run. Take dates from here, not from the clock. */
  readonly due: Date
  /** The same when it runs again after a process has died: 1 to 140 characters. */
  readonly id: string
  /** Aborts when the node stops, the time is over, the next run replaces this one, or somebody else may have taken over. */
  readonly signal: AbortSignal
}

export interface ScheduleOptions {
  /** Minute, hour, day, month and day of the week; with seconds in front, if there are six. `0 3 * * *`: at three. */
  readonly cron: string
  /** An IANA name: `Europe/Berlin`. No default: that of the machine changes with the machine. */
  readonly timeZone: string
  /** What throws has failed, and is not tried again: the next due time is its own. */
  readonly run: (run: ScheduledRun) => unknown
  /**
   * For due times that passed while no process could run them, because none was there or the last run took too long. `once`,
   * the default: only the last of them; `skip`: none that is over a minute late; `all`: one after the other.
   */
  readonly missed?: 'skip' | 'once' | 'all'
  /**
   * If a run is not over when the next is due. `forbid`, the default: the next waits, and counts as missed if another comes;
   * `replace`: the signal of the old one aborts, and the next begins when it has ended; `allow`: up to 100 at a time.
   */
  readonly overlap?: 'allow' | 'forbid' | 'replace'
  /** How long may a run take? 1 to 86_400_000. Default: as long as it likes. */
  readonly timeoutMs?: number
  /** How long after the death of its process may another run it again? 100 to 3_600_000. Default 30_000. */
  readonly ttlMs?: number
  /** A run is given up when this many processes have crashed or lost their lease during it. 1 to 1_000. Default 5. */
  readonly crashesMax?: number
}

const scheduleNames = optionNames<ScheduleOptions>(
  {
    cron: true,
    timeZone: true,
    run: true,
    missed: true,
    overlap: true,
    timeoutMs: true,
    ttlMs: true,
    crashesMax: true,
  },
  {
    tz: 'timeZone',
    pattern: 'cron',
    cronTime: 'cron',
    onTick: 'run',
    handler: 'run',
    protect: 'overlap',
    noOverlap: 'overlap',
    attempts: 'crashesMax',
    attemptsMax: 'crashesMax',
    maxStalledCount: 'crashesMax',
  },
)

/** Runs from `node.start()` on. @param name 1 to 100 characters. */
export function schedule(node: HoldfastNode, name: string, options: ScheduleOptions): Running {
  requireNode(node)
  requireText('name of the schedule', name, 100)
  const of = `of the schedule "${name}"`
  requireGiven(`options ${of}`, options)
  checkOptionNames(node, `schedule "${name}"`, options, scheduleNames)
  const { cron, timeZone, run, missed = 'once', overlap = 'forbid' } = options
  const { timeoutMs, ttlMs = 30_000, crashesMax = 5 } = options
  requireText(`cron ${of}`, cron, 200)
  requireText(`timeZone ${of}`, timeZone, 100)
  requireFunction(`run ${of}`, run)
  requireOneOf(`missed ${of}`, missed, ['skip', 'once', 'all'])
  requireOneOf(`overlap ${of}`, overlap, ['allow', 'forbid', 'replace'])
  if (timeoutMs !== undefined) requireInteger(`timeoutMs ${of}`, timeoutMs, 1, 86_400_000)
  requireInteger(`ttlMs ${of}`, ttlMs, 100, 3_600_000)
  requireInteger(`crashesMax ${of}`, crashesMax, 1, 1_000)
  const line = { cron, timeZone }
  const times = dueTimes(cron, timeZone, node.runtime.clock.wallMs(), `cron ${of}`)
  return node.part('schedule', name, options, () =>
    schedulePart(node, { name, line, times, crashesMax, run, missed, overlap, timeoutMs, ttlMs }),
  )
}
