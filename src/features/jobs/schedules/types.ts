/**
 * The public types of `schedules()`.
 */

import type { Page } from '../../../core/ports/node.ts'
import type { ScheduleBounds } from '../../../core/primitives/cron/bounds.ts'
import type { JobBeginOptions } from '../core/types.ts'

export interface SchedulesOptions<Input> {
  /** The job or workflow that each due time begins. */
  readonly to: { readonly name: string; begin(input: Input): Promise<{ readonly id: string }> }
  /**
   * What to do with due times that passed during downtime or a long run. `once` begins the latest, `all` begins each in order, and
   * `skip` begins the latest only if it is at most a minute late.
   * @defaultValue 'once'
   */
  readonly missed?: 'skip' | 'once' | 'all'
  /**
   * What to do when a schedule is due and its previous job has not ended. `forbid` waits for it, `replace` aborts its signal and
   * waits until it has stopped, and `allow` begins another. `replace` leaves a job that has not started in its queue,
   * and gives one that `missed: 'all'` backfills a whole interval.
   * @defaultValue 'forbid'
   */
  readonly overlap?: 'allow' | 'forbid' | 'replace'
}

export type ScheduleTiming =
  | {
      /** A cron expression: minute, hour, day, month and day of the week. With six fields, the first is the second. */
      readonly cron: string
      /** An IANA name such as `Europe/Berlin`. It is required, because machines differ in their local zone. */
      readonly timeZone: string
      readonly everyMs?: undefined
    }
  | {
      /** A fixed interval, counted from the `set` that gave it, or from `startAtMs`, which is then the first due time. 100 to 3_153_600_000_000. */
      readonly everyMs: number
      readonly cron?: undefined
      readonly timeZone?: undefined
    }

/** The options of `begin` for each scheduled job. `attemptsMax`, `backoff` and `timeoutMs` do not apply to workflows. */
export type ScheduledJobOptions = Pick<
  JobBeginOptions,
  'group' | 'priority' | 'tags' | 'attemptsMax' | 'backoff' | 'timeoutMs'
>

export type ScheduleEntry<Input> = ScheduleTiming &
  ScheduleBounds &
  ScheduledJobOptions &
  (undefined extends Input ? { readonly input?: Input } : { readonly input: Input })

export type FoundSchedule<Input> = ScheduleTiming &
  ScheduleBounds &
  ScheduledJobOptions & {
    readonly key: string
    /** In the job's present `version`. Reading it throws if this process has no `upgrade` for the stored one. */
    readonly input: Input
    /** The next due time. It is in the past while the schedule is late, and `undefined` if there is none. */
    readonly next: Date | undefined
    /** The id of the job that it began last. */
    readonly lastId?: string
    /** It was paused, in code or in the console. `set` does not resume it. */
    readonly isPaused?: true
  }

export interface Schedules<Input> {
  readonly name: string
  /**
   * Creates or changes a schedule. It is idempotent: the next due time stays as long as `cron` and `timeZone`, or `everyMs`, do.
   * @param key 1 to 200 characters.
   */
  set(key: string, schedule: ScheduleEntry<Input>): Promise<void>
  /** Returns the schedule of this key, or `undefined` if there is none. */
  find(key: string): Promise<FoundSchedule<Input> | undefined>
  /** Jobs that it has begun continue, and `overlap` applies to them if the key is set again. @returns `false` if there was none. */
  delete(key: string): Promise<boolean>
  /** Nothing is due until `resume`, also after a `set`. It withdraws a `trigger` that has not begun. @returns `false` if there is no such schedule. */
  pause(key: string): Promise<boolean>
  /** The due times of the pause are skipped. @returns `false` if there is no such schedule. */
  resume(key: string): Promise<boolean>
  /**
   * Requests one run now, even during a pause or outside `startAtMs` and `endAtMs`. It resolves when the request is stored. `overlap`
   * applies, and requests and a due time that wait together begin one job.
   * @returns `false` if there is no such schedule.
   */
  trigger(key: string): Promise<boolean>
  /** Lists schedules by key. `after` is a key. A record that cannot be read is left out, with the event `scheduleUnreadable`. */
  list(page?: Page): AsyncIterable<FoundSchedule<Input>>
}
