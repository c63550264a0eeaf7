/**
 * `schedules()`: schedules as data, each of which begins a job or workflow at its due times.
 */

import {
  CapabilityMissingError,
  InvalidArgumentError,
  StoreBusyError,
} from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requirePage,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type { RecordStore, StoredRecord } from '../../../core/ports/record-store.ts'
import { limitRead } from '../../../core/primitives/calls/limited-reads.ts'
import { trackWrites } from '../../../core/primitives/calls/pending-writes.ts'
import {
  hasSameBounds,
  passOverExcluded,
  type ScheduleBounds,
  validateBounds,
  warnIfNeverDue,
} from '../../../core/primitives/cron/bounds.ts'
import {
  cursorOf,
  isBlockedByClockSkew,
  rewindPosition,
} from '../../../core/primitives/cron/clock-gaps.ts'
import {
  applyControl,
  type ControlAction,
  refuseTimedPause,
} from '../../../core/primitives/cron/control.ts'
import { describeAmbiguity, requireTimeZone } from '../../../core/primitives/cron/cron-dialects.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { attemptAliases, attemptNames, durationMaxMs, requireKey } from '../core/options.ts'
import { getTarget } from '../core/targets.ts'
import { encodeValue, parseMeta, versionOf } from '../core/values.ts'
import type { ScheduleSetConfig } from './config.ts'
import { findInheritedJob, rememberLastJob } from './inherited-job.ts'
import { pollMs } from './poll-timer.ts'
import {
  createDueTimesCache,
  isSameTiming,
  parseSchedule,
  pickJobOptions,
  type StoredSchedule,
  type StoredSet,
  setsSpace,
  type Timing,
  toDueInMs,
} from './stored-schedule.ts'
import type {
  ScheduledJobOptions,
  ScheduleEntry,
  Schedules,
  SchedulesOptions,
  ScheduleTiming,
} from './types.ts'
import { toScheduleView, toViewIfReadable } from './view.ts'

const loadRunner = lazyModule(() => import('./runner.ts'))

const names = optionNames<SchedulesOptions<unknown>>(
  { to: true, missed: true, overlap: true },
  { job: 'to', workflow: 'to' },
)
const entryNames = optionNames<ScheduleEntry<unknown>>(
  {
    cron: true,
    timeZone: true,
    everyMs: true,
    startAtMs: true,
    endAtMs: true,
    input: true,
    group: true,
    priority: true,
    tags: true,
    ...attemptNames,
  },
  {
    ...attemptAliases,
    pattern: 'cron',
    tz: 'timeZone',
    every: 'everyMs',
    startDate: 'startAtMs',
    endDate: 'endAtMs',
    data: 'input',
    args: 'input',
  },
)
export const inputLengthMax = 131_072
export const intervalMinMs = 100
const conflictsMax = 100
/** The minimum time that a shutdown waits for the runner to release its records. */
const lastWritesMs = 1_000

/**
 * Defines a set of schedules that your program creates and deletes at run time, such as one for each user. Each due time begins
 * one job or workflow, from `node.start()` on, in one of the processes that define the set.
 * @param name 1 to 80 characters.
 *
 * @example
 * const digest = job<{ userId: string }>(node, 'digest')
 * const digests = schedules(node, 'digest', { to: digest })
 * await digests.set('user-7', { cron: '0 8 * * 1', timeZone: 'Europe/Berlin', input: { userId: 'user-7' } })
 */
export function schedules<Input>(
  node: HoldfastNode,
  name: string,
  options: SchedulesOptions<Input>,
): Schedules<Input>
export function schedules(
  node: HoldfastNode,
  name: string,
  options: SchedulesOptions<unknown>,
): Schedules<unknown> {
  requireNode(node)
  requireText('name of the schedules', name, 80)
  const subject = `schedules "${name}"`
  requireObject(`options of ${subject}`, options, ['to'])
  checkOptionNames(node, subject, options, names)
  const { to, missed = 'once', overlap = 'forbid' } = options
  const target = getTarget(`to of ${subject}`, to)
  requireOneOf(`missed of ${subject}`, missed, ['skip', 'once', 'all'])
  requireOneOf(`overlap of ${subject}`, overlap, ['allow', 'forbid', 'replace'])
  const config = {
    node,
    name,
    subject,
    space: `schedules/${name}`,
    target,
    missed,
    overlap,
    timesOf: createDueTimesCache(subject),
  }
  return node.part('schedules', name, { to: target.client.subject, missed, overlap }, () =>
    createScheduleSet(config),
  )
}

function createScheduleSet(config: ScheduleSetConfig): Schedules<unknown> & Part {
  const { node, name, subject, space } = config
  const { timers, tasks } = node.runtime
  let running: Promise<void> | undefined
  const lifecycle = createLifecycle(subject, {
    drain: (drainMs) => running && settledWithin(timers, Math.max(drainMs, lastWritesMs), running),
  })
  const open = openOnce(async (): Promise<RecordStore> => {
    const records = await node.port('records')
    if (records.capabilities.due) return records
    throw new CapabilityMissingError(
      `${subject} needs records that become due; expected SQLite, Postgres, MySQL or Redis for the port records`,
    )
  })

  const writes = trackWrites(node, subject)
  const registerOnce = openOnce(async () => register(config, await open()))

  /** A compare-and-set loop. `change` returns `undefined` on a conflict, and is then called again. */
  async function updateRecord(
    key: string,
    change: (
      stored: StoredRecord | undefined,
      records: RecordStore,
    ) => Promise<boolean | undefined>,
  ): Promise<boolean> {
    const records = await open()
    for (let round = 0; round < conflictsMax; round += 1) {
      const result = await change(await records.get(space, key), records)
      if (result !== undefined) return result
    }
    throw new StoreBusyError(`"${key}" of ${subject} keeps being changed by other processes`)
  }

  const control = writes.ordered(async (key: string, action: ControlAction): Promise<boolean> => {
    requireKey(`key of ${subject}`, key)
    return updateRecord(key, async (stored, records) => {
      if (stored === undefined) return false
      const nowMs = Math.floor(node.runtime.clock.wallMs())
      const next = applyControl(parseSchedule(subject, stored.value), action, nowMs)
      if (next === undefined) return true
      // A runner takes it at once, and sets the due time that follows from the change.
      const change = { value: JSON.stringify(next), dueInMs: 0, wakes: true }
      const version = await records.put({ space, key, expected: stored.version, ...change })
      return version === undefined ? undefined : true
    })
  })

  return {
    name,
    async pause(key, options?: unknown) {
      refuseTimedPause(subject, options)
      return control(key, 'pause')
    },
    resume: (key) => control(key, 'resume'),
    trigger: (key) => control(key, 'run-now'),
    async set(key, entry) {
      requireKey(`key of ${subject}`, key)
      await writes.run(key, undefined, toStoredSchedule(config, entry), async (desired) => {
        await registerOnce()
        await updateRecord(key, (stored, records) =>
          storeSchedule(config, records, key, desired, stored),
        )
      })
    },
    async find(key) {
      requireKey(`key of ${subject}`, key)
      const stored = await (await open()).get(space, key)
      return stored && toScheduleView(config, stored)
    },
    delete: writes.ordered(async (key) => {
      requireKey(`key of ${subject}`, key)
      return updateRecord(key, async (stored, records) => {
        if (stored === undefined) return false
        if (!(await rememberLastJob(records, name, stored, config.target.client.getStored)))
          return undefined
        const version = await records.put({ space, key, expected: stored.version, expiresInMs: 0 })
        return version === undefined ? undefined : true
      })
    }),
    async *list(page) {
      requirePage(page)
      for (let { after = '', limit: left = Number.POSITIVE_INFINITY } = page ?? {}; left > 0;) {
        const limit = Math.min(left, 200)
        const stored = await limitRead(node, page?.signal, async () =>
          (await open()).list(space, { ...(after !== '' && { after }), limit }),
        )
        const readable = stored.flatMap((record) => toViewIfReadable(config, record))
        yield* readable
        if (stored.length < limit) return
        left -= readable.length
        after = stored.at(-1)?.key ?? ''
      }
    },
    role: 'source',
    ...lifecycle.running,
    async start() {
      const [records, { runSchedules }] = await Promise.all([open(), loadRunner()])
      await registerOnce()
      if (running !== undefined) return
      const loop = runSchedules(config, records, lifecycle.stopping)
      running = loop
      tasks.spawn(`the runner of ${subject}`, () => loop)
    },
  }
}

/** After a conflict, another process has registered the set. */
async function register(config: ScheduleSetConfig, records: RecordStore): Promise<void> {
  const { name: key, missed, overlap } = config
  const { kind, name } = config.target.client.options
  const value = JSON.stringify({ to: { kind, name }, missed, overlap } satisfies StoredSet)
  const stored = await records.get(setsSpace, key)
  if (stored?.value === value) return
  const expected = stored?.version ?? 'absent'
  await records.put({ space: setsSpace, key, expected, value, evenIfFull: true })
}

/** @throws {InvalidArgumentError} */
export function validateTiming(
  { subject, timesOf }: Pick<ScheduleSetConfig, 'subject' | 'timesOf'>,
  entry: ScheduleTiming & ScheduleBounds,
  nowMs: number,
): Timing {
  const { cron, timeZone, everyMs } = entry
  if ((cron === undefined) === (everyMs === undefined)) {
    throw new InvalidArgumentError(
      `a schedule of ${subject} has ${cron === undefined ? 'neither' : 'both'} of cron and everyMs; expected one`,
    )
  }
  if (everyMs !== undefined)
    requireInteger(`everyMs of ${subject}`, everyMs, intervalMinMs, durationMaxMs)
  else {
    requireText(`cron of ${subject}`, cron, 200)
    requireTimeZone(`timeZone of ${subject}`, timeZone)
    const ambiguity = describeAmbiguity(cron, timeZone)
    if (ambiguity)
      throw new InvalidArgumentError(`a schedule of ${subject} is refused: ${ambiguity}`)
  }
  const bounds = validateBounds(subject, entry)
  const fromMs = bounds.startAtMs ?? nowMs
  const timing: Timing = {
    ...(everyMs === undefined ? { cron, timeZone } : { everyMs, fromMs }),
    ...bounds,
  }
  timesOf(timing, nowMs)
  return timing
}

export const chooseFormat = (options: ScheduledJobOptions): StoredSchedule['format'] =>
  Object.keys(options).every((name) => name === 'group' || name === 'priority') ? 1 : 2

/** @throws {InvalidArgumentError | SchemaMismatchError} */
async function toStoredSchedule(
  { node, subject, target, timesOf }: ScheduleSetConfig,
  entry: ScheduleEntry<unknown>,
): Promise<StoredSchedule> {
  requireObject(`a schedule of ${subject}`, entry)
  checkOptionNames(node, `set() of ${subject}`, entry, entryNames)
  const nowMs = Math.floor(node.runtime.clock.wallMs())
  const timing = validateTiming({ subject, timesOf }, entry, nowMs)
  const input = encodeValue(`input of ${subject}`, entry.input, inputLengthMax)
  const options = pickJobOptions(entry)
  const attemptOption = Object.keys(attemptNames).find((name) => name in options)
  if (attemptOption !== undefined && target.client.options.kind === 'workflow') {
    throw new InvalidArgumentError(
      `a schedule of ${subject} has ${attemptOption}, but it begins a workflow; set that on the workflow or its steps`,
    )
  }
  const version = versionOf(parseMeta((await target.prepare(entry.input, options)).meta))
  return {
    format: chooseFormat(options),
    timing,
    input,
    version: version === 1 ? undefined : version,
    ...options,
    throughMs: nowMs,
  }
}

/**
 * Merges the desired schedule with the stored one. Programs call `set` at every start, so that must neither skip nor repeat a run: with the
 * same timing the position stays, and the last job, a pause and a requested run stay in any case.
 * @returns `undefined` on a conflict.
 */
export async function storeSchedule(
  config: Pick<ScheduleSetConfig, 'node' | 'name' | 'subject' | 'space' | 'timesOf'>,
  records: RecordStore,
  key: string,
  desired: StoredSchedule,
  stored: StoredRecord | undefined,
): Promise<true | undefined> {
  const nowMs = Math.floor(config.node.runtime.clock.wallMs())
  const previous = stored && parseSchedule(config.subject, stored.value)
  const inherited = previous ? undefined : await findInheritedJob(records, config.name, key)
  const timingSource =
    previous && isSameTiming(previous.timing, desired.timing) ? previous : desired
  const kept = timingSource.timing
  const timing = { ...desired.timing, ...('everyMs' in kept && { fromMs: kept.fromMs }) }
  const throughMs = passOverExcluded(kept, timing, timingSource.throughMs, nowMs)
  const times = config.timesOf(timing, throughMs - 1)
  // A time that was begun early is begun again under the same id, which has no effect while its job is retained.
  const { gaps } = isBlockedByClockSkew(timingSource, times, nowMs)
    ? rewindPosition(timingSource, nowMs, throughMs + 1)
    : timingSource
  // The clock may still be behind, so a runner must keep checking it.
  const isClockSuspect = previous?.earlyWakeups !== undefined
  const schedule: StoredSchedule = {
    ...desired,
    format: hasSameBounds(timing, {}) ? desired.format : 3,
    timing,
    throughMs,
    lastId: (previous ?? inherited)?.lastId,
    previousId: previous?.previousId,
    isPending: previous?.isPending,
    isPaused: previous?.isPaused,
    requestedAtMs: previous?.requestedAtMs,
    stopping: previous?.stopping,
    gaps,
    ...(isClockSuspect && { earlyWakeups: 0 }),
  }
  const value = JSON.stringify(schedule)
  const cursorMs = cursorOf(schedule, nowMs)
  // After a clock was ahead, the due time of the record may be wrong although its value is not.
  if (value === stored?.value && cursorMs === throughMs) return true
  const isDue = isClockSuspect || schedule.isPending || schedule.requestedAtMs !== undefined
  const dueInMs = isDue ? 0 : toDueInMs(times.next(cursorMs), nowMs)
  const version = await records.put({
    space: config.space,
    key,
    expected: stored?.version ?? 'absent',
    value,
    dueInMs,
    wakes: dueInMs !== 'never' && dueInMs <= Math.max(pollMs, records.capabilities.idlePollMs ?? 0),
  })
  if (version === undefined) return undefined
  if (!previous && dueInMs === 'never')
    warnIfNeverDue(config.node, times, timing, { name: config.name, key })
  await inherited?.forget()
  return true
}
