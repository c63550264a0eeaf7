/**
 * The log store, with topics on existing streams. Their groups keep membership and checkpoints in records like all others,
 * and each has a durable consumer besides. That consumer says where a new group begins, makes the stream retain what the
 * group has not handled, and follows the checkpoint.
 */

import type { ConsumerConfig, ConsumerInfo } from '@nats-io/jetstream'
import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import type { JoinOptions, Partition } from '../../../core/ports/log-store.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { retryUntilDone } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import type { GroupPartition } from '../../shared/logs/group-partition.ts'
import { requireGroup, requireJoin } from '../../shared/logs/log-arguments.ts'
import type { ClosableLogStore } from '../../shared/logs/log-engine.ts'
import { findNewestOffsets, type OffsetLog, offsetLogStore } from '../../shared/logs/offset-log.ts'
import { offsetOf, positionOf } from '../../shared/logs/offsets.ts'
import { beginsAfter, recordGroups, seenAfter } from '../../shared/logs/record-groups.ts'
import type { NatsClient } from '../client.ts'
import { findDurable } from '../durables.ts'
import type { NatsStreams } from '../streams.ts'
import { acknowledger } from './acknowledger.ts'
import type { Destination, Destinations } from './destination.ts'
import { existingLog } from './log.ts'

export interface ExistingLogsOptions {
  readonly client: NatsClient
  readonly streams: NatsStreams
  readonly context: DriverContext
  readonly existing: Destinations
}

interface Start {
  readonly after: string
  readonly seenMs: number | undefined
}

/** This only determines how soon an unacknowledged message is redelivered. */
const ackWaitMs = 10_000
const backoff = { baseMs: 100, capMs: 5_000, jitter: 'equal' } as const

/** The sequence up to which the consumer needs nothing more. */
const ackFloor = (info: ConsumerInfo): number =>
  (info.num_ack_pending > 0 ? info.ack_floor : info.delivered).stream_seq

/** A work-queue stream accepts only consumers that begin at its start. */
async function openDurable(
  external: Destination,
  group: string,
  begin: JoinOptions['begin'],
  findNewest: () => Promise<number>,
): Promise<ConsumerInfo> {
  const config: Partial<ConsumerConfig> = { headers_only: true }
  const isLater = begin === 'newest' || begin instanceof Date
  if (isLater && (await external.info()).config.retention !== 'workqueue') {
    config.deliver_policy = begin === 'newest' ? 'by_start_sequence' : 'by_start_time'
    if (begin === 'newest') config.opt_start_seq = (await findNewest()) + 1
    else config.opt_start_time = begin.toISOString()
  }
  return external.open(group, ackWaitMs, config)
}

export function logsWithExisting(
  options: ExistingLogsOptions,
  managed: OffsetLog,
): ClosableLogStore {
  const { client, streams, context, existing } = options
  const { runtime } = context
  const logs = new Map(
    [...existing].map(([name, external]) => [name, existingLog(streams, runtime.timers, external)]),
  )
  const logFor = (log: string) => logs.get(log) ?? managed
  const broker: OffsetLog = {
    capabilities: managed.capabilities,
    isExisting: (log) => existing.has(log),
    declare: (log, wanted) => logFor(log).declare(log, wanted),
    identity: (log) => logFor(log).identity(log),
    lastSpan: (log) => logFor(log).lastSpan?.(log),
    append: (log, entries) => logFor(log).append(log, entries),
    read: (log, requests) => logFor(log).read(log, requests),
    bounds: (log, partitions) => logFor(log).bounds(log, partitions),
    offsetAt: (log, partition, timeMs) => logFor(log).offsetAt(log, partition, timeMs),
    nowMs: async (log, partition) => logFor(log).nowMs?.(log, partition),
    listen: (log, listener) => logFor(log).listen(log, listener),
  }
  const store = offsetLogStore(broker, context)
  const closed = new AbortController()

  async function records(): Promise<RecordStore> {
    const recordStore = await context.records?.()
    if (recordStore === undefined)
      throw new CapabilityMissingError('groups on this broker need records')
    return recordStore
  }
  const { progress } = recordGroups({ records, identity: broker.identity, ends: async () => [] })

  function joinExisting(
    external: Destination,
    ...[log, group, join, work]: Parameters<ClosableLogStore['join']>
  ) {
    requireGroup(group)
    requireJoin(join, store.capabilities, work)
    const durable = external.durable(group)
    const outage = client.outages(
      `consumer ${durable.name} of the NATS stream ${external.stream.name}`,
    )
    let hasOpened = false
    async function findNewest(): Promise<number> {
      // A consumer that is created again may belong to a new stream.
      const asked = hasOpened ? { ttlMs: join.ttlMs } : join
      return (await findNewestOffsets(broker, log, 1, runtime.clock, asked))[0] ?? 0
    }
    async function open(): Promise<ConsumerInfo> {
      const info = await openDurable(external, group, join.begin, findNewest)
      hasOpened = true
      return info
    }

    async function findStart(part: GroupPartition): Promise<Start> {
      const seenMs = (await broker.identity(log)).span?.endMs
      const floor = positionOf(0, ackFloor(await open()))
      const [checkpoint] = (await progress(log, group)).checkpoints
      if (checkpoint !== undefined) return { after: checkpoint, seenMs }
      part.seek(floor)
      await part.commit(floor)
      return { after: floor, seenMs }
    }

    /**
     * Runs the work on the stream's one partition. Each commit also moves the durable consumer, so that the stream can
     * drop what the group has handled.
     */
    async function runPartition(assigned: Partition): Promise<void> {
      const part = assigned as GroupPartition
      // A failure releases the partition, which is reassigned after a delay.
      let { after, seenMs } = await outage.track(findStart(part))
      const isStreamNew = async () => beginsAfter({ seenMs }, (await broker.identity(log)).span)
      const acks = acknowledger(client, runtime, durable, open, {
        isStreamNew,
        isIntact: part.isIntact,
      })
      acks.advance(offsetOf(after))
      try {
        await work({
          ...part,
          async commit(position) {
            const isOwner = await part.commit(position)
            seenMs = seenAfter({ seenMs }, broker.lastSpan?.(log))
            if (isOwner) acks.advance(offsetOf(position))
            return isOwner
          },
        })
      } finally {
        await acks.stop()
      }
    }

    // The durable consumer decides where the group begins, so the records must not.
    const member = store.join(log, group, { ...join, begin: 'oldest' }, runPartition)
    const left = new AbortController()
    const signal = anySignal([left.signal, closed.signal])
    const retry = { outage, signal, backoff, stream: 'nats-group', background: true }
    // It rejects only when the member leaves, and has reported each failure.
    const opened = retryUntilDone(runtime, retry, open).catch(() => {})
    return {
      joined: member.joined.then(async () => void (await opened)),
      leave() {
        left.abort()
        return member.leave()
      },
    }
  }

  return {
    ...store,
    close() {
      closed.abort()
      return store.close()
    },
    async append(log, entry) {
      // Validating here keeps an invalid entry from failing its whole batch.
      existing.get(log)?.check(entry)
      return store.append(log, entry)
    },
    join(log, ...rest) {
      const external = existing.get(log)
      return external === undefined
        ? store.join(log, ...rest)
        : joinExisting(external, log, ...rest)
    },
    async deleteGroup(log, group) {
      const consumer = existing.get(log)?.durable(group)
      if (consumer === undefined) return store.deleteGroup?.(log, group)
      throw new CapabilityMissingError(
        `the group "${group}" is the consumer ${consumer.name} of an existing stream; delete it with the tools of NATS`,
      )
    },
    async stats(log, group) {
      const stats = await store.stats(log, group)
      const external = existing.get(log)
      const info = external && (await findDurable(streams, external.durable(group)))
      if (info === undefined) return stats
      // Sequences also count the messages of other subjects.
      const waiting = Math.min(stats.waiting, info.num_pending + info.num_ack_pending)
      return { ...stats, waiting, oldestMs: waiting > 0 ? stats.oldestMs : 0 }
    },
  }
}
