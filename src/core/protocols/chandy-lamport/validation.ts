/**
 * Validation of the messages of snapshots, before they change any state.
 */
import { CorruptDataError } from '../../errors/errors.ts'
import { isCount, isList } from '../gossip/wire.ts'
import type { Segment } from './fifo-channel.ts'
import type { Item, LocalSnapshot, SnapshotMessage } from './messages.ts'

const isString = (value: unknown): boolean => typeof value === 'string'

function isLocal(local: LocalSnapshot): boolean {
  const isSent = (sent: readonly string[]) => isString(sent?.[0]) && isString(sent[1])
  return isString(local?.state) && isList(local.inFlight, Infinity, isSent)
}

function isItem(item: Item): boolean {
  if (item?.kind === 'message') return isString(item.text)
  if (item?.kind === 'marker') return isString(item.initiator) && isCount(item.number)
  return item?.kind === 'report' && isCount(item.number) && isLocal(item.local)
}

function isSegment(segment: Segment<Item>): boolean {
  return (
    isString(segment?.sender) &&
    (segment.receiver === null || isString(segment.receiver)) &&
    isCount(segment.first) &&
    isCount(segment.received) &&
    isList(segment.items, Infinity, isItem)
  )
}

function isMessage(message: SnapshotMessage): boolean {
  if (!isCount(message?.epoch?.[0]) || !isString(message.epoch[1])) return false
  if (message.kind === 'segment') return isSegment(message.segment)
  return message.kind === 'restore' ? isLocal(message.local) : message.kind === 'restored'
}

/** @throws {CorruptDataError} */
export function requireMessage(message: SnapshotMessage): void {
  if (!isMessage(message)) throw new CorruptDataError('a message of the snapshot is malformed')
}
