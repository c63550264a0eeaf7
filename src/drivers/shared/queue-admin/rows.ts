/**
 * Listed messages as the SQL engines return them. A segment is ordered by two numbers, which are also its cursor.
 */
import type { ListedMessage, MessagePage } from '../../../core/ports/data/queue-admin.ts'
import { badCursor, type Segment, type SegmentQuery, stateOf } from './admin.ts'

export interface RowQuery extends Omit<SegmentQuery, 'after'> {
  /** Selects rows after this pair of decimal numbers. Dead letters are read backwards, below `place`. */
  readonly place: string
  readonly rowId: string
}

export interface ListedRow {
  readonly segment: Segment
  /** For a dead letter, its position. */
  readonly place: string
  readonly row_id: string
  readonly id: string
  readonly key: string | null
  readonly headers: string | null
  readonly body: string
  readonly attempts: number
  readonly published_ms: number
  /** When the message is due, or when it was dead-lettered. */
  readonly since_ms: number
  readonly reason: string | null
}

/** As many digits as the largest `bigint`, so that positions sort as text. */
export const toPosition = (digits: string): string => digits.padStart(19, '0')

/** Numbers without leading zeros, with commas between them. */
export const positionList = (positions: readonly string[] | undefined): string | null =>
  positions?.map(BigInt).join() ?? null

export function toListedMessage(row: ListedRow): ListedMessage {
  const { segment, id, body, key, headers, reason } = row
  const sinceMs = Math.floor(Number(row.since_ms))
  return {
    message: {
      id,
      body,
      ...(headers !== null && { headers: JSON.parse(headers) as Record<string, string> }),
      ...(key !== null && { key }),
    },
    state: stateOf(segment),
    attempts: Number(row.attempts),
    publishedAtMs: Number(row.published_ms),
    ...(segment === 'delayed' && { dueAtMs: sinceMs }),
    ...(segment === 'dead' && {
      diedAtMs: sinceMs,
      reason: reason ?? '',
      position: toPosition(row.place),
    }),
  }
}

export async function readMessagePage(
  { after, ...query }: SegmentQuery,
  read: (query: RowQuery) => Promise<readonly ListedRow[]>,
): Promise<MessagePage> {
  const start = query.segment === 'dead' ? `${'9'.repeat(18)}.0` : '-100.0'
  const [, place, rowId] = /^(-?\d{1,18})\.(\d{1,18})$/.exec(after || start) ?? []
  if (place === undefined || rowId === undefined) throw badCursor()
  const rows = await read({ ...query, place, rowId, limit: query.limit + 1 })
  const last = rows.length > query.limit ? rows[query.limit - 1] : undefined
  const messages = rows.slice(0, query.limit).map(toListedMessage)
  return last === undefined ? { messages } : { messages, next: `${last.place}.${last.row_id}` }
}
