/**
 * `QueueAdmin` over an engine's statements: the argument checks, and paging across the segments of a state.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger, requireOneOf } from '../../../core/options/arguments.ts'
import type {
  ListedMessage,
  MessagePage,
  MessageQuery,
  MessageState,
  QueueAdmin,
} from '../../../core/ports/data/queue-admin.ts'
import { requireId, requireQueue, requireRedrive } from '../queue-arguments.ts'

/**
 * Messages that an engine reads in one order. `due`: delayed ones whose time has come. `abandoned`: those of a consumer
 * whose lease has ended. Both are ready, even if no consumer is there to move them.
 */
export type Segment = MessageState | 'urgent' | 'due' | 'abandoned'

export interface SegmentQuery {
  readonly segment: Segment
  /** The engine's own `next`; empty for the first page. */
  readonly after: string
  readonly fromMs: number
  readonly toMs: number
  readonly limit: number
}

export interface AdminEngine extends Omit<QueueAdmin, 'list'> {
  read(queue: string, query: SegmentQuery): Promise<MessagePage>
}

export const namesMax = 10_000
export const matchesMax = 100

const segmentsByState: Readonly<Record<MessageState, readonly Segment[]>> = {
  ready: ['abandoned', 'urgent', 'ready', 'due'],
  blocked: ['blocked'],
  delayed: ['delayed'],
  'in-flight': ['in-flight'],
  dead: ['dead'],
}
/** The year 5138: it still fits 64 bits in microseconds. */
const timeMsMax = 100_000_000_000_000

export const stateOf = (segment: Segment): MessageState =>
  segment === 'urgent' || segment === 'due' || segment === 'abandoned' ? 'ready' : segment

export const badCursor = (): Error =>
  new InvalidArgumentError('after is not the `next` of a page of messages in this state')

export function queueAdmin(engine: AdminEngine): QueueAdmin {
  return {
    names: async () => [...(await engine.names())].sort().slice(0, namesMax),
    async list(queue, query) {
      requireQueue(queue)
      return list(engine, queue, query)
    },
    async find(queue, id) {
      requireQueue(queue)
      requireId(id)
      return engine.find(queue, id)
    },
    async discard(queue, ids, positions) {
      requireQueue(queue)
      requireRedrive(ids, positions)
      return engine.discard(queue, ids, positions)
    },
    async pause(queue, isPaused) {
      requireQueue(queue)
      if (typeof isPaused !== 'boolean') throw new InvalidArgumentError('isPaused is not a boolean')
      await engine.pause(queue, isPaused)
    },
    async isPaused(queue) {
      requireQueue(queue)
      return engine.isPaused(queue)
    },
  }
}

/** Fills a page from the state's segments in order. A cursor is the index of a segment, a colon, and the engine's own cursor. */
async function list(engine: AdminEngine, queue: string, query: MessageQuery): Promise<MessagePage> {
  const { state, limit, fromMs = 0, toMs = timeMsMax, after: cursor = '0:' } = query
  requireOneOf('state', state, Object.keys(segmentsByState))
  requireInteger('limit', limit, 1, 1_000)
  requireInteger('fromMs', fromMs, 0, Number.MAX_SAFE_INTEGER)
  requireInteger('toMs', toMs, 0, Number.MAX_SAFE_INTEGER)
  const segments = segmentsByState[state]
  const [, first, rest = ''] = /^(\d):(.{0,2000})$/s.exec(cursor) ?? []
  if (segments[Number(first)] === undefined) throw badCursor()
  const times = { fromMs: Math.min(fromMs, timeMsMax), toMs: Math.min(toMs, timeMsMax) }
  const messages: ListedMessage[] = []
  for (const [index, segment] of segments.entries()) {
    if (index < Number(first)) continue
    const after = index === Number(first) ? rest : ''
    const page = await engine.read(queue, {
      segment,
      after,
      ...times,
      limit: limit - messages.length,
    })
    messages.push(...page.messages)
    if (page.next !== undefined) return { messages, next: `${index}:${page.next}` }
    if (messages.length < limit) continue
    return index + 1 < segments.length ? { messages, next: `${index + 1}:` } : { messages }
  }
  return { messages }
}
