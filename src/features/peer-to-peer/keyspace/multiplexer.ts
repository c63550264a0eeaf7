/**
 * A multiplexer for the machines of all shards of a keyspace, so that they share one port and one timer.
 */
import { ConfigurationError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import type {
  Delta,
  Header,
  KeyspaceEvent,
  KeyspaceMachine,
  KeyspaceMessage,
  Request,
  Version,
} from '../../../core/protocols/keyspace/types.ts'
import { includes, isVector } from '../../../core/protocols/keyspace/vector.ts'
import type { Machine, Outgoing } from '../../../core/protocols/machine.ts'
import { encodeLayout, type ReplicaPlacement } from './placement.ts'

export type ShardMessage = readonly [layout: string, shard: number, message: KeyspaceMessage]
export type ShardEvent = readonly [shard: number, event: KeyspaceEvent]
export type Multiplexer = Machine<ShardMessage, ShardEvent>

export function createMultiplexer(
  placement: ReplicaPlacement,
  shards: readonly KeyspaceMachine[],
): Multiplexer {
  const layout = encodeLayout(placement)
  return {
    receive(nowMs, from, [peerLayout, shard, message]) {
      if (peerLayout !== layout)
        throw new ConfigurationError(`"${from}" has copies on ${peerLayout}; expected ${layout}`)
      if (!isMessage(message, placement.copies))
        throw new InvalidArgumentError(`"${from}" has sent a malformed message`)
      shards[shard]?.receive(nowMs, from, message)
    },
    tick(nowMs) {
      for (const machine of shards) machine.tick(nowMs)
    },
    wakeAtMs: () =>
      shards.reduce((first, machine) => Math.min(first, machine.wakeAtMs()), Infinity),
    take() {
      const send: Outgoing<ShardMessage>[] = []
      const events: ShardEvent[] = []
      shards.forEach((machine, shard) => {
        const outputs = machine.take()
        for (const { to, message } of outputs.send)
          send.push({ to, message: [layout, shard, message] })
        for (const event of outputs.events) events.push([shard, event])
      })
      return { send, events }
    },
  }
}

const isText = (value: unknown): boolean => typeof value === 'string'
const isCount = (value: number): boolean => Number.isSafeInteger(value) && value >= 0

/**
 * Validation of keyspace messages, so that a malformed one changes nothing. It does not find a peer that lies.
 * @throws {TypeError} a part of the message is missing.
 */
function isMessage(message: KeyspaceMessage, size: number): boolean {
  switch (message.type) {
    case 'sync':
      return (
        [message.incarnation, message.token].every(isText) &&
        [message.round, message.page].every(isCount) &&
        isHeader(message.header, size) &&
        (message.push === undefined || isDelta(message.push.delta, size))
      )
    case 'synced':
      return [message.page, message.pages].every(isCount) && isDelta(message.delta, size)
    case 'ask':
      return (
        isText(message.call) &&
        isVector(message.needs, size) &&
        message.silent.every(isCount) &&
        Object.values(message.quorum ?? {}).every(isCount) &&
        isRequest(message.request, size)
      )
    case 'answer':
      return isVector(message.answer.position, size) && message.answer.values.every(isText)
    case 'redirect':
      return isCount(message.leader) && message.leader < size
    default:
      return (message.type === 'offer' || message.type === 'commit') && isText(message.offer)
  }
}

function isRequest({ key, value, retainMs, replaces, changedSince }: Request, size: number) {
  return (
    isText(key) &&
    isText(value ?? '') &&
    Number.isFinite(retainMs ?? 0) &&
    [replaces, changedSince].every((vector) => vector === undefined || isVector(vector, size))
  )
}

function isHeader({ vector, collected, term }: Header, size: number): boolean {
  return isVector(vector, size) && isVector(collected, size) && isCount(term)
}

function isDelta({ base, header, entries }: Delta, size: number): boolean {
  const isVersion = (version: Version): boolean =>
    isCount(version.term) &&
    isCount(version.time - 1) &&
    includes(header.vector, version) &&
    (version.value === null || isText(version.value))
  return (
    (base === null || isVector(base, size)) &&
    isHeader(header, size) &&
    entries.every(([key, versions]) => isText(key) && versions.every(isVersion))
  )
}
