/**
 * Distributed cron. One of the processes that define a schedule runs each due time.
 *
 * A finished run is never repeated, and a run whose process crashed is repeated with the same id. Two processes can overlap if
 * one is paused for longer than `ttlMs`, so use the id as an idempotency key. Due times follow each machine's clock. A wrong
 * clock shifts a run but does not duplicate it.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireHandler,
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import {
  type ScheduleBounds,
  validateBounds,
  warnIfNeverDue,
  withinBounds,
} from '../../../core/primitives/cron/bounds.ts'
import { describeAmbiguity, requireTimeZone } from '../../../core/primitives/cron/cron-dialects.ts'
import { dueTimes } from '../../../core/primitives/cron/due-times.ts'
import { createSchedulePart } from './schedule-part.ts'
import type { Schedule, ScheduledRun } from './types.ts'

export type { Schedule, ScheduledRun } from './types.ts'

export interface ScheduleOptions extends ScheduleBounds {
  /** A cron expression: minute, hour, day, month and day of the week. With six fields, the first is the second. */
  readonly cron: string
  /** An IANA name such as `Europe/Berlin`. It is required, because machines differ in their local zone. */
  readonly timeZone: string
  /** The job. A run that throws is reported and is not retried. */
  readonly run: (run: ScheduledRun) => unknown
  /**
   * What to do with due times that passed during downtime or a long run. `once` runs the latest, `all` runs each in order,
   * and `skip` runs the latest only if it is at most a minute late.
   * @defaultValue 'once'
   */
  readonly missed?: 'skip' | 'once' | 'all'
  /**
   * What to do when a run is due and the previous one has not ended. `forbid` waits for it, `replace` aborts its signal
   * and then waits, and `allow` runs up to 100 at a time.
   * @defaultValue 'forbid'
   */
  readonly overlap?: 'allow' | 'forbid' | 'replace'
  /**
   * A run that takes longer has failed, and its signal aborts. 1 to 86_400_000.
   * @defaultValue no limit
   */
  readonly timeoutMs?: number
  /**
   * The TTL of a run's lease: how long after a crash another process can repeat the run. It is renewed automatically. 100
   * to 3_600_000; an engine may need more than 100.
   * @defaultValue 30_000
   */
  readonly ttlMs?: number
  /**
   * A run is given up when this many processes have crashed or lost their lease during it. 1 to 1_000.
   * @defaultValue 5
   */
  readonly crashesMax?: number
}

const scheduleNames = optionNames<ScheduleOptions>(
  {
    cron: true,
    timeZone: true,
    startAtMs: true,
    endAtMs: true,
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

/**
 * Defines a distributed cron job: one of the processes that define it runs each due time, from `node.start()` on.
 *
 * If that process crashes, another repeats the run with the same `id`, so the job must be idempotent.
 * @param name 1 to 100 characters.
 *
 * @example
 * schedule(node, 'nightly-report', { cron: '0 3 * * *', timeZone: 'Europe/Berlin', run: sendReport })
 */
export function schedule(node: HoldfastNode, name: string, options: ScheduleOptions): Schedule {
  requireNode(node)
  requireText('name of the schedule', name, 100)
  const of = `of the schedule "${name}"`
  requireObject(`options ${of}`, options, ['cron', 'timeZone', 'run'])
  checkOptionNames(node, `schedule "${name}"`, options, scheduleNames)
  const { cron, timeZone, run, missed = 'once', overlap = 'forbid' } = options
  const { timeoutMs, ttlMs = 30_000, crashesMax = 5 } = options
  requireText(`cron ${of}`, cron, 200)
  requireTimeZone(`timeZone ${of}`, timeZone)
  requireHandler(`run ${of}`, run)
  requireOneOf(`missed ${of}`, missed, ['skip', 'once', 'all'])
  requireOneOf(`overlap ${of}`, overlap, ['allow', 'forbid', 'replace'])
  if (timeoutMs !== undefined) requireInteger(`timeoutMs ${of}`, timeoutMs, 1, 86_400_000)
  requireInteger(`ttlMs ${of}`, ttlMs, 100, 3_600_000)
  requireInteger(`crashesMax ${of}`, crashesMax, 1, 1_000)
  const line = { cron, timeZone, ...validateBounds(`the schedule "${name}"`, options) }
  const times = withinBounds(
    dueTimes(cron, timeZone, node.runtime.clock.wallMs(), `cron ${of}`),
    line,
  )
  const ambiguity = describeAmbiguity(cron, timeZone)
  if (ambiguity) throw new InvalidArgumentError(`the schedule "${name}" is refused: ${ambiguity}`)
  warnIfNeverDue(node, times, line, { name })
  return node.part('schedule', name, options, () =>
    createSchedulePart(node, {
      name,
      line,
      times,
      crashesMax,
      run,
      missed,
      overlap,
      timeoutMs,
      ttlMs,
    }),
  )
}
