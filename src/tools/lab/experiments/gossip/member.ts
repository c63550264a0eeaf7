/**
 * Hosts the production gossip machine with an observed-remove set in the Lab. The set is in memory only.
 */
import { OrSetReplica } from '../../../../core/protocols/crdt/crdts.ts'
import { Gossip, type GossipMessage } from '../../../../core/protocols/gossip/gossip.ts'
import { adapt } from '../../world/adapt.ts'
import type { Member, MemberContext } from '../../world/experiment.ts'
import { Outbox } from '../../world/outbox.ts'
import { alive, type Scene } from '../../world/scene.ts'

export interface GossipView {
  readonly replica: string
  readonly items: readonly string[]
}

export const group: readonly string[] = [...'abcdefghij']
export const roundMs = 120

/** How many different sets the living members have. */
export const countStates = (scene: Scene<GossipView>): number =>
  new Set(alive(scene).map(({ view }) => view.items.join())).size

export function gossipMember({
  id,
  nowMs,
  draws,
  incarnation,
}: MemberContext<unknown>): Member<GossipView, GossipMessage> {
  const replica = new OrSetReplica({ id: `${id}${incarnation}` })
  const machine = new Gossip(nowMs, { replica, everyMs: roundMs, random: () => draws.fraction() })
  machine.peers(group.filter((other) => other !== id))
  const outbox = new Outbox<GossipMessage>()
  return {
    ...adapt(machine, () => undefined, outbox),
    view: () => ({ replica: replica.id, items: replica.values() }),
    request: (_, __, value) => replica.add(value),
    receive(atMs, from, message) {
      const before = replica.values()
      machine.receive(atMs, from, message)
      const added = replica
        .values()
        .filter((item) => !before.includes(item))
        .join(' ')
      if (added)
        outbox.note({
          kind: 'learned',
          text: [`${id} learns ${added} from ${from}`, `${id} 从 ${from} 得知 ${added}`],
        })
    },
  }
}
