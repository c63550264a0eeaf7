/**
 * The load of a queue. The age of the oldest message shows when to scale up, but not by how much, and it is zero both with
 * enough replicas and with too many. Scaling up therefore follows the arrival rate, and scaling down follows the number of
 * busy handlers.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireNumber,
  requireObject,
} from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import type { Load, MeasuredLoad, Meter } from './loads.ts'

/** A queue, a job, a workflow, or anything else whose `stats()` has one of these shapes. The group of a topic does not know what is in flight. */
export interface QueueSource {
  readonly name?: string
  stats(): Promise<
    | {
        /** Includes `delayed`. */
        readonly waiting: number
        readonly delayed?: number
        readonly inFlight: number
        readonly oldestMs: number
      }
    | {
        /** Due and not in flight, as jobs and workflows count it. */
        readonly ready: number
        readonly inFlight: number
        readonly oldestMs: number
      }
  >
}

interface Reading {
  readonly nowMs: number
  readonly ready: number
  readonly backlog: number
  readonly oldestMs: number
}

/** Scaling down stops when this share of the handlers is busy. Scaling up aims higher, to avoid flapping. */
const busyShare = 0.7
const headroom = 1.15
/** If busy handlers are not visible, each window tries this share of the replicas. */
const probeShare = 0.85
/** A backlog should be cleared within this many rounds. */
const catchUpRounds = 12

const queueLoadNames = optionNames<{ oldestMs: number }>({ oldestMs: true })

/**
 * A load that scales the consumers of a queue, job or workflow by the age of its oldest message.
 * @param options `oldestMs` is the longest that a message should wait, 1 to 86_400_000.
 */
export function queueLoad(source: QueueSource, options: { readonly oldestMs: number }): Load {
  requireObject('source of queueLoad', source)
  requireFunction('stats of the source of queueLoad', source.stats)
  requireObject('options of queueLoad', options, ['oldestMs'])
  const { oldestMs } = options
  requireInteger('oldestMs of queueLoad', oldestMs, 1, 86_400_000)
  const isJob = 'begin' in source
  if ('consume' in source && !('send' in source) && !isJob) {
    throw new InvalidArgumentError(
      'source of queueLoad is the group of a topic; expected a queue. Give its "waiting" to customLoad()',
    )
  }
  const load: MeasuredLoad = {
    load: source.name ?? 'queue',
    isOfCopies: false,
    metric: { kind: isJob ? 'job' : 'queue', name: source.name, oldestMs },
    meter: () => createQueueMeter(source, oldestMs),
  }
  requireKnownOptions('queueLoad()', options, queueLoadNames)
  return load
}

async function readSource(
  source: QueueSource,
): Promise<{ backlog: number; inFlight: number; oldestMs: number }> {
  const stats = await source.stats()
  requireObject('result of stats() for queueLoad', stats)
  function requireCount(field: string, value: number): number {
    requireNumber(`${field} of stats() for queueLoad`, value, 0, Number.MAX_SAFE_INTEGER)
    return value
  }
  return {
    backlog:
      'ready' in stats
        ? requireCount('ready', stats.ready)
        : Math.max(
            0,
            requireCount('waiting', stats.waiting) - requireCount('delayed', stats.delayed ?? 0),
          ),
    inFlight: requireCount('inFlight', stats.inFlight),
    oldestMs: requireCount('oldestMs', stats.oldestMs),
  }
}

function createQueueMeter(source: QueueSource, targetMs: number): Meter {
  let last: Reading | undefined
  /** The highest concurrency observed per replica. */
  let concurrency = 1
  /**
   * RabbitMQ does not report what other processes have in flight. The meter detects this when messages wait although replicas
   * are ready.
   */
  let handlers: 'unknown' | 'seen' | 'hidden' = 'unknown'
  return async ({ nowMs, wanted, copies }) => {
    const { backlog, inFlight, oldestMs } = await readSource(source)
    const ready = copies.filter((copy) => copy?.state === 'ready').length
    const before = last
    last = { nowMs, ready, backlog, oldestMs }
    const reason = `${backlog} wait, the oldest for ${Math.round(oldestMs)} ms, and ${inFlight} are in flight`
    if (wanted === 0) return { copies: Math.min(1, backlog + inFlight), reason }
    const perCopy = inFlight / Math.max(1, copies.length)
    concurrency = Math.max(concurrency, perCopy)
    if (inFlight > 0) handlers = 'seen'
    else if (handlers === 'unknown' && oldestMs > targetMs && before?.ready) handlers = 'hidden'
    if (oldestMs <= targetMs) {
      const used =
        handlers === 'hidden' ? Math.floor(wanted * probeShare) : inFlight / concurrency / busyShare
      const busy = Math.max(used, Math.min(1, backlog))
      // Between half of the target and all of it, the number stays.
      return { copies: oldestMs > targetMs / 2 ? wanted : Math.min(wanted, busy), reason }
    }
    // An unchanged age means that the measurement is stuck.
    if (before?.oldestMs === oldestMs) return undefined
    // All handlers are busy, so correct an estimate that messages of crashed replicas have inflated.
    if (ready === copies.length && ready === before?.ready) concurrency = Math.max(1, perCopy)
    const needed = before === undefined ? 0 : replicasToCatchUp(before, last)
    return { copies: Math.max(wanted, needed), reason }
  }
}

/** Returns at most twice the ready replicas, so that starting ones are not requested again. */
function replicasToCatchUp(before: Reading, now: Reading): number {
  const roundMs = Math.max(1, now.nowMs - before.nowMs)
  // The whole backlog arrived after the oldest message. Arrivals that did not add to it were handled.
  const arriving = now.backlog / now.oldestMs
  const handled = arriving - (now.backlog - before.backlog) / roundMs
  const required = arriving + now.backlog / (catchUpRounds * roundMs)
  if (handled >= required) return 0
  const factor = handled > 0 ? Math.max(headroom, required / handled) : 2
  return Math.min(before.ready, now.ready) * Math.min(2, factor)
}
