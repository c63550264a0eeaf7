/**
 * Chandy–Lamport snapshots (1985) over FIFO channels between a fixed group. A member records its state at the first
 * marker and sends markers on at once. What then arrives on a channel before that channel's marker was in flight.
 *
 * A member that restarts has lost its channels: no cut completes until one is restored.
 *
 * Each member sends its recording to the initiator as a report, and all reports together are the cut. A restore gives each
 * member its part of a cut under a new epoch. The member then starts with new channels, and ignores segments of other epochs.
 * Of two concurrent restores the higher epoch wins, and the loser tries again above it.
 */

import { CorruptDataError } from '../../errors/errors.ts'
import { isCount, isList } from '../gossip/wire.ts'
import type { Machine, Outgoing, Outputs } from '../machine.ts'
import { FifoChannel, type Segment } from './fifo-channel.ts'
import {
  type Application,
  compareEpochs,
  type Epoch,
  type GlobalSnapshot,
  type Item,
  type LocalSnapshot,
  type Marker,
  type Report,
  type SnapshotEvent,
  type SnapshotMessage,
} from './messages.ts'

export interface SnapshotMachineOptions {
  readonly self: string
  readonly incarnation: string
  readonly members: readonly string[]
  readonly application: Application
}

export interface UnconfirmedMember {
  readonly member: string
  readonly hasResponded: boolean
}

interface Recording extends LocalSnapshot {
  readonly inFlight: (readonly [string, string])[]
  /** The channels whose marker has not come. */
  readonly open: Set<string>
  characters: number
}

interface PendingRestore {
  readonly number: number
  readonly cut: GlobalSnapshot
  readonly epoch: Epoch
  readonly missing: Set<string>
  retryAtMs: number
}

/** Beyond these a recording is given up, the oldest first, and its snapshot never completes. */
const recordingsMax = 64
export const localCharactersMax = 4_000_000
/** What an item takes besides its text. */
const overheadCharacters = 32
const restoreRetryMs = 500

export class SnapshotMachine implements Machine<SnapshotMessage, SnapshotEvent> {
  readonly #options: SnapshotMachineOptions
  readonly #channels = new Map<string, FifoChannel<Item>>()
  /** By the number and initiator of the snapshot. */
  readonly #recordings = new Map<string, Recording>()
  /** By initiator. Channels are FIFO, so its snapshots are first seen in the order of their numbers. */
  readonly #lastSeen = new Map<string, number>()
  /** For this member's own snapshots, by number: the reports that have arrived. */
  readonly #collecting = new Map<number, Map<string, Report>>()
  /** The members whose channel is unusable until a restore, because one end has restarted. */
  readonly #broken = new Set<string>()
  #restoring: PendingRestore | undefined
  #epoch: Epoch = [0, '']
  #epochCountMax = 0
  #nowMs = 0
  #send: Outgoing<SnapshotMessage>[] = []
  #events: SnapshotEvent[] = []

  constructor(options: SnapshotMachineOptions) {
    this.#options = options
    this.#reset()
  }

  /** @returns `false` if the channel is full: nothing was sent. */
  send(to: string, text: string): boolean {
    const channel = this.#channels.get(to)
    if (channel === undefined || channel.isFull) return false
    channel.push({ kind: 'message', text }, text.length + overheadCharacters)
    return true
  }

  /** @param number greater than that of every earlier request. */
  snapshot(nowMs: number, number: number): void {
    this.#nowMs = nowMs
    const { self } = this.#options
    this.#collecting.set(number, new Map())
    this.#onMarker(self, { kind: 'marker', initiator: self, number })
  }

  /** Replaces a restore that is under way here. */
  restore(nowMs: number, number: number, cut: GlobalSnapshot): void {
    this.#epochCountMax = Math.max(this.#epochCountMax, this.#epoch[0]) + 1
    const epoch = [this.#epochCountMax, this.#options.incarnation] as const
    this.#restoring = { number, cut, epoch, missing: new Set(cut.keys()), retryAtMs: nowMs }
    this.tick(nowMs)
  }

  /** Gives a request up. @returns the members that it waited for. */
  abandon(number: number): readonly string[] {
    const { self, members } = this.#options
    if (this.#restoring?.number === number) {
      const { missing } = this.#restoring
      this.#restoring = undefined
      return [...missing]
    }
    const open = this.#recordings.get(`${number} ${self}`)?.open
    const reports = this.#collecting.get(number)
    this.#recordings.delete(`${number} ${self}`)
    this.#collecting.delete(number)
    return members.filter((member) => open?.has(member) ?? !reports?.has(member))
  }

  /** The members that have not confirmed all that was sent to them, and still can. */
  unconfirmed(): readonly UnconfirmedMember[] {
    return [...this.#channels]
      .filter(([member, { isEmpty }]) => !isEmpty && !this.#broken.has(member))
      .map(([member, { other }]) => ({ member, hasResponded: other !== null }))
  }

  /** How many of the application's messages each member has not acknowledged, if any. */
  undelivered(): readonly (readonly [member: string, messages: number])[] {
    return [...this.#channels].flatMap(([member, { unacknowledged }]) => {
      const { length } = unacknowledged.filter(({ kind }) => kind === 'message')
      return length > 0 ? [[member, length] as const] : []
    })
  }

  /** @throws {CorruptDataError} the message is malformed; nothing has changed. */
  receive(nowMs: number, from: string, message: SnapshotMessage): void {
    requireMessage(message)
    this.#nowMs = nowMs
    if (from !== this.#options.self && !this.#channels.has(from)) return
    if (message.kind === 'segment') this.#onSegment(from, message.epoch, message.segment)
    else if (message.kind === 'restore') this.#onRestore(from, message.epoch, message.local)
    else this.#onRestored(from, message.epoch)
  }

  tick(nowMs: number): void {
    this.#nowMs = nowMs
    const restoring = this.#restoring
    if (restoring === undefined || nowMs < restoring.retryAtMs) return
    restoring.retryAtMs = nowMs + restoreRetryMs
    const { cut, missing, epoch } = restoring
    for (const [to, local] of cut) {
      if (missing.has(to)) this.#send.push({ to, message: { kind: 'restore', epoch, local } })
    }
  }

  wakeAtMs(): number {
    let atMs = this.#restoring?.retryAtMs ?? Number.POSITIVE_INFINITY
    for (const { retryAtMs } of this.#channels.values()) atMs = Math.min(atMs, retryAtMs)
    return atMs
  }

  take(): Outputs<SnapshotMessage, SnapshotEvent> {
    const outputs = { send: this.#send, events: this.#events }
    this.#send = []
    this.#events = []
    for (const [to, channel] of this.#channels) {
      const segment = channel.take(this.#nowMs)
      if (segment)
        outputs.send.push({ to, message: { kind: 'segment', epoch: this.#epoch, segment } })
    }
    return outputs
  }

  #onSegment(from: string, epoch: Epoch, segment: Segment<Item>): void {
    const channel = this.#channels.get(from)
    if (channel === undefined) return
    if (channel.isOtherIncarnation(segment)) {
      // The segment was meant for an earlier incarnation, and a restore has since reset the channel.
      const isForOther =
        (segment.receiver ?? this.#options.incarnation) !== this.#options.incarnation
      if (isForOther && compareEpochs(epoch, this.#epoch) < 0) return
      if (!this.#broken.has(from)) this.#events.push({ kind: 'broken', member: from })
      this.#broken.add(from)
      return
    }
    if (compareEpochs(epoch, this.#epoch) !== 0) return
    for (const item of channel.receive(segment)) {
      if (item.kind === 'message') this.#deliver(from, item.text)
      else if (item.kind === 'marker') this.#onMarker(from, item)
      else this.#collect(from, item)
    }
  }

  #deliver(from: string, text: string): void {
    for (const [id, recording] of this.#recordings) {
      if (!recording.open.has(from)) continue
      recording.inFlight.push([from, text])
      recording.characters += text.length + from.length + overheadCharacters
      if (recording.characters > localCharactersMax) this.#recordings.delete(id)
    }
    this.#options.application.receive(text, from)
  }

  #onMarker(from: string, marker: Marker): void {
    const { initiator, number } = marker
    const id = `${number} ${initiator}`
    if (number > (this.#lastSeen.get(initiator) ?? 0)) this.#record(id, marker)
    const recording = this.#recordings.get(id)
    recording?.open.delete(from)
    if (recording === undefined || recording.open.size > 0) return
    this.#recordings.delete(id)
    const local = { state: recording.state, inFlight: recording.inFlight }
    const others = [...this.#channels.values()].map(({ other }) => other)
    const incarnations = [this.#options.incarnation, ...others].sort().join()
    const report: Report = { kind: 'report', number, local, incarnations }
    if (initiator === this.#options.self) this.#collect(initiator, report)
    else this.#channels.get(initiator)?.push(report, recording.characters)
  }

  #record(id: string, marker: Marker): void {
    this.#lastSeen.set(marker.initiator, marker.number)
    const channels = [...this.#channels.values()]
    if (channels.some(({ isOverfull }) => isOverfull)) return
    const state = this.#options.application.record()
    if (state === undefined) return
    for (const channel of channels) channel.push(marker, overheadCharacters)
    const open = new Set(this.#channels.keys())
    this.#recordings.set(id, { state, inFlight: [], open, characters: state.length })
    const [oldest = id] = this.#recordings.keys()
    if (this.#recordings.size > recordingsMax) this.#recordings.delete(oldest)
  }

  #collect(from: string, report: Report): void {
    const { number, incarnations } = report
    const reports = this.#collecting.get(number)
    if (reports === undefined) return
    // If two restart, the old pair and the new pair can each exchange markers. Their reports make no cut together.
    const [first = report] = reports.values()
    if (first.incarnations !== incarnations) return
    reports.set(from, report)
    if (reports.size < this.#options.members.length) return
    this.#collecting.delete(number)
    const cut = new Map([...reports].map(([member, { local }]) => [member, local]))
    this.#events.push({ kind: 'done', number, cut })
  }

  #onRestore(from: string, epoch: Epoch, { state, inFlight }: LocalSnapshot): void {
    const { application } = this.#options
    if (compareEpochs(epoch, this.#epoch) > 0) {
      if (!application.restore(state)) return
      this.#epoch = epoch
      this.#reset()
      for (const [sender, text] of inFlight) application.receive(text, sender)
    }
    this.#send.push({ to: from, message: { kind: 'restored', epoch: this.#epoch } })
  }

  #onRestored(from: string, epoch: Epoch): void {
    if (this.#restoring === undefined) return
    const { number, cut, missing } = this.#restoring
    const order = compareEpochs(epoch, this.#restoring.epoch)
    if (order === 0) missing.delete(from)
    if (order > 0) {
      this.#epochCountMax = Math.max(this.#epochCountMax, epoch[0])
      this.restore(this.#nowMs, number, cut)
    } else if (missing.size === 0) {
      this.#restoring = undefined
      this.#events.push({ kind: 'done', number, cut })
    }
  }

  #reset(): void {
    const { self, members, incarnation } = this.#options
    for (const member of members) {
      if (member !== self) this.#channels.set(member, new FifoChannel(incarnation))
    }
    for (const old of [this.#recordings, this.#lastSeen, this.#collecting, this.#broken])
      old.clear()
  }
}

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

/**
 * Validation of the messages of snapshots, before they change any state.
 * @throws {CorruptDataError}
 */
function requireMessage(message: SnapshotMessage): void {
  if (!isMessage(message)) throw new CorruptDataError('a message of the snapshot is malformed')
}
