/**
 * A multiplexer for the machines of all shards of a keyspace, so that they share one port and one timer.
 */
import { ConfigurationError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import type {
  KeyspaceEvent,
  KeyspaceMachine,
  KeyspaceMessage,
} from '../../../core/protocols/keyspace/types.ts'
import type { Machine, Outgoing } from '../../../core/protocols/machine.ts'
import { isMessage } from './message-shape.ts'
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
