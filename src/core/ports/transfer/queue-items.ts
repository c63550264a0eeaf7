/**
 * One queue, as `holdfast move` copies it. The first page has only the `queue`. Pages of messages follow, in the order of their
 * publication, and then pages of ids. Consumers are left out: what they had in flight is ready, and that attempt counts.
 */
import type { LogEntry } from '../log-store.ts'
import type { QueueSettings } from '../queue-store.ts'
import type { TransferItem } from './collection.ts'

export type QueueItem = QueueHeadItem | MessageItem | MessageIdItem

export interface QueueHeadItem extends TransferItem, QueueSettings {
  readonly type: 'queue'
  readonly isPaused: boolean
  /** Dead letters included. */
  readonly messages: number
  /** The highest `position` of a dead letter, or 0. */
  readonly positionMax: number
}

export interface MessageItem extends TransferItem, LogEntry {
  readonly type: 'message'
  /** From 1, without gaps. Within a key, and among the ready messages of equal urgency, lower is delivered first. */
  readonly sequence: number
  /** A message stays `delayed` after it is due, so that the item does not depend on when it is read. */
  readonly state: 'ready' | 'delayed' | 'blocked' | 'dead'
  /** When it became ready, is due, or died. If it is blocked, when it was published. */
  readonly sinceMs: number
  readonly isUrgent: boolean
  readonly attempts: number
  readonly publishedAtMs: number
  /** Only in the state `dead`. */
  readonly letter?: DeadLetterDetails | undefined
}

export interface DeadLetterDetails {
  /** From 1, with gaps, in dead-lettering order. */
  readonly position: number
  readonly reason: string
  /** If its key is parked, the reason that later messages get. Every parked key has a dead letter. */
  readonly parkedReason?: string | undefined
}

/** An id that is remembered, or that was cancelled. */
export interface MessageIdItem extends TransferItem {
  readonly type: 'id'
  readonly id: string
  readonly isCancelled: boolean
  readonly expiresAtMs: number
}
