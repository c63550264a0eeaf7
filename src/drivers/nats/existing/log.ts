/**
 * An existing stream as a log of one partition. It is read by sequence, which uses up no delivery. Gaps are normal,
 * because the stream may have other subjects.
 */
import type { StreamInfo } from '@nats-io/jetstream'
import type { Timer, Timers } from '../../../core/runtime/clock.ts'
import { logDefaults, requireRetention } from '../../shared/logs/log-arguments.ts'
import {
  awaitAppends,
  type OffsetLog,
  type OffsetPage,
  type OffsetRequest,
} from '../../shared/logs/offset-log.ts'
import { requireWithinLog } from '../../shared/logs/offsets.ts'
import type { LogSpan } from '../../shared/logs/record-groups.ts'
import { decodeWithSubject } from '../envelope.ts'
import { ifPermitted } from '../errors.ts'
import { offsetAt, serverTimeOf, toBounds } from '../logs.ts'
import { type NatsStreams, nanosPerMs, type StreamMessage } from '../streams.ts'
import type { Destination } from './destination.ts'
import { covers } from './subjects.ts'

/** The limit of concurrent requests. */
const windowMax = 64
/** Other programs do not announce their messages. */
const pollMs = 250

function spanOf({ created, state }: StreamInfo): LogSpan {
  const createdMs = Date.parse(created)
  return {
    startMs: state.messages > 0 ? Math.min(createdMs, Date.parse(state.first_ts)) : createdMs,
    endMs: Math.max(createdMs, Date.parse(state.last_ts)),
  }
}

export function existingLog(
  streams: NatsStreams,
  timers: Timers,
  external: Destination,
): Omit<OffsetLog, 'capabilities'> {
  const { stream } = external
  let lastSpan: LogSpan | undefined

  /** Only then is a removed message known to be one that the reader wanted. */
  const readsWholeStream = ({ config: { retention, subjects = [] } }: StreamInfo): boolean =>
    retention === 'limits' &&
    (stream.subject === '>' ||
      (subjects.length > 0 && subjects.every((subject) => covers(stream.subject, subject))))

  async function readPage(log: string, request: OffsetRequest): Promise<OffsetPage> {
    const { offset, limit, sizeMax } = request
    const info = await external.info()
    const bounds = toBounds(info)
    lastSpan = spanOf(info)
    requireWithinLog(log, request, bounds)
    const page: StreamMessage[] = []
    let next = Math.max(offset, bounds.first)
    for (let bytes = 0, width = 1; next < bounds.end && page.length < limit && bytes < sizeMax;) {
      // Each request finds the first match from its sequence on, so together they skip none.
      const length = Math.min(width, limit - page.length, bounds.end - next)
      const readAt = (_: unknown, index: number) => streams.message(stream, next + 1 + index)
      const messages = await Promise.all(Array.from({ length }, readAt))
      const before = page.length
      for (const message of messages) {
        if (bytes >= sizeMax) break
        if (message === undefined || message.sequence > bounds.end) next = bounds.end
        if (message === undefined || message.sequence <= next) continue
        page.push(message)
        bytes += message.data.length
        next = message.sequence
      }
      // Where other subjects lie between, several requests find the same message. So the next window is twice as wide
      // as this one had results, within the page's size.
      const fitting = Math.ceil((sizeMax * page.length) / (bytes + 1))
      width = Math.max(1, Math.min(windowMax, 2 * (page.length - before), fitting))
    }
    const entries = page.map((message) => ({
      entry: decodeWithSubject(message).message,
      offset: message.sequence - 1,
      appendedAtMs: message.storedAtMs,
    }))
    return { entries, next, missed: offset < bounds.first && readsWholeStream(info) }
  }

  return {
    async declare(_, wanted) {
      const { max_age = 0, max_msgs = 0 } = (await ifPermitted(external.info()))?.config ?? {}
      if (max_age > 0)
        requireRetention(`the existing stream ${stream.name}`, wanted, max_age / nanosPerMs)
      return {
        partitions: 1,
        retainMs: max_age > 0 ? Math.ceil(max_age / nanosPerMs) : logDefaults.retainMs,
        lengthMax: max_msgs > 0 ? max_msgs : logDefaults.lengthMax,
      }
    },
    async identity() {
      // The time of creation is no id: some servers change it in a restart, and every group would begin again.
      return { partitions: 1, id: `stream ${stream.name}`, span: spanOf(await external.info()) }
    },
    lastSpan: () => lastSpan,
    async append(_, entries) {
      const acks = await awaitAppends(entries.map(({ entry }) => external.send(entry)))
      return acks.map(({ seq }) => seq - 1)
    },
    read: (log, requests) => Promise.all(requests.map((request) => readPage(log, request))),
    bounds: (_, partitions) => Promise.all(partitions.map(() => external.info().then(toBounds))),
    nowMs: async () => serverTimeOf(await external.info()),
    offsetAt: async (_, __, timeMs) =>
      offsetAt(streams, stream, toBounds(await external.info()), timeMs),
    listen(_, listener) {
      let timer: Timer
      function schedulePoll(): void {
        timer = timers.schedule(pollMs, poll, { background: true })
      }
      function poll(): void {
        schedulePoll()
        listener.entries()
      }
      schedulePoll()
      return () => timer.cancel()
    },
  }
}
