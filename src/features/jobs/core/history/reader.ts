/**
 * Reads the stored history as evenly spaced points, oldest first. The last point is the interval that is not over yet.
 */

import { requireOneOf, requireOptions } from '../../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../../core/options/option-names.ts'
import type { JobAdmin } from '../../../../core/ports/jobs/job-admin.ts'
import {
  type BucketWidthMs,
  type HistoryBucket,
  minuteMs,
  quarterHourMs,
} from '../../../../core/ports/jobs/job-history.ts'
import type { JobClient } from '../internal-types.ts'
import { requireAdmin } from '../options.ts'
import { addCounts, bucketStartMs, emptyCounts } from './recorder.ts'
import type { HistoryOptions, HistoryPeriod, HistoryPoint } from './types.ts'

interface Spacing {
  readonly widthMs: BucketWidthMs
  readonly stepMs: number
  readonly length: number
}

const spacings: Readonly<Record<HistoryPeriod, Spacing>> = {
  hour: { widthMs: minuteMs, stepMs: minuteMs, length: 60 },
  day: { widthMs: quarterHourMs, stepMs: quarterHourMs, length: 96 },
  week: { widthMs: quarterHourMs, stepMs: 4 * quarterHourMs, length: 168 },
}

export const historyPeriods: readonly HistoryPeriod[] = ['hour', 'day', 'week']

export async function readHistory(
  admin: JobAdmin,
  name: string,
  period: HistoryPeriod,
  nowMs: number,
): Promise<HistoryPoint[]> {
  const spacing = spacings[period]
  return toPoints(await admin.history({ name, ...toRange(spacing, nowMs) }), spacing, nowMs)
}

/** The last hour of all jobs and workflows, in one call. A name without activity in that hour is absent. */
export async function readLastHour(
  admin: JobAdmin,
  nowMs: number,
): Promise<Map<string, HistoryPoint[]>> {
  const byName = new Map<string, HistoryBucket[]>()
  for (const bucket of await admin.history(toRange(spacings.hour, nowMs))) {
    const buckets = byName.get(bucket.name) ?? []
    byName.set(bucket.name, buckets)
    buckets.push(bucket)
  }
  return new Map(
    [...byName].map(([name, buckets]) => [name, toPoints(buckets, spacings.hour, nowMs)]),
  )
}

const toRange = ({ widthMs, stepMs, length }: Spacing, nowMs: number) => ({
  widthMs,
  fromMs: bucketStartMs(nowMs, stepMs) - (length - 1) * stepMs,
  toMs: bucketStartMs(nowMs, widthMs),
})

function toPoints(
  buckets: readonly HistoryBucket[],
  spacing: Spacing,
  nowMs: number,
): HistoryPoint[] {
  const { stepMs, length } = spacing
  const { fromMs } = toRange(spacing, nowMs)
  const totals = Array.from({ length }, emptyCounts)
  for (const bucket of buckets) {
    const total = totals[Math.floor((bucket.startMs - fromMs) / stepMs)]
    if (total !== undefined) addCounts(total, bucket)
  }
  return totals.map(({ waitSumMs, waitMaxMs, ...counts }, index) => ({
    atMs: fromMs + index * stepMs,
    ...counts,
    waitMeanMs: counts.started === 0 ? 0 : Math.round(waitSumMs / counts.started),
    waitMaxMs,
  }))
}

const names = optionNames<HistoryOptions>({ period: true })

/**
 * `history()` of a job or workflow.
 */
export async function queryHistory(
  client: JobClient,
  options: HistoryOptions = {},
): Promise<HistoryPoint[]> {
  const { node, name } = client.options
  const subject = `history() of ${client.subject}`
  requireOptions(`options of ${subject}`, options)
  checkOptionNames(node, subject, options, names)
  const { period = 'hour' } = options
  requireOneOf(`period of ${subject}`, period, historyPeriods)
  const admin = requireAdmin(await client.open(), subject)
  await client.internals.recorder.flush()
  return readHistory(admin, name, period, node.runtime.clock.wallMs())
}
