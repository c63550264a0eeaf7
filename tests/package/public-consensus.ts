/**
 * The table of consensus groups, for `public-api.ts`.
 */
import { consensus, paxos, raft, stateMachine } from '../../src/api/coordination.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { any, only, optional, options, signal, text, waiting } from './places.ts'
import { type Made, name, row } from './public-api.ts'

export function ofConsensus(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const members = [node.runtime.identity.process]
  const protocol = raft({ members, folder: '/groups' })
  const apply = (): number => 1
  const machine = stateMachine(node, 'machine', { protocol, initial: {}, apply })
  const tender = consensus(node, 'tender', { protocol })
  const initial = any({})
  const number = optional(only(500))
  const ofProtocol = () => [
    options({ members: only(members), folder: optional(text()), timeoutMs: number }),
  ]
  const calls = {
    raft: row(raft, ofProtocol),
    paxos: row(paxos, ofProtocol),
    'node.sharedPort': row(node.sharedPort as typeof node.port, () => [text('records')]),
    'node.registryOf': row(node.registryOf as (name: string) => unknown, () => [text('other')]),
    consensus: row(consensus, () => [
      only(node),
      name(),
      options({ protocol: only(protocol), version: number }),
    ]),
    stateMachine: row(stateMachine, () => [
      only(node),
      name(),
      options({
        protocol: only(protocol),
        initial,
        apply: only(apply),
        version: number,
        idsMax: number,
      }),
    ]),
    'consensus().propose': row(tender.propose, () => [text(), any(1), waiting]),
    'consensus().changeMembers': row(tender.changeMembers, () => [only(members)]),
    'stateMachine().run': row(machine.run, () => [
      any(1),
      options({ signal, id: optional(text()) }),
    ]),
    'stateMachine().read': row(machine.read, () => [
      only(apply),
      options({ signal, consistency: optional(only('eventual')) }),
    ]),
    'stateMachine().backup': row(machine.backup, () => [
      options({ signal, consistency: optional(only('eventual')) }),
    ]),
    'stateMachine().changeMembers': row(machine.changeMembers, () => [only(members)]),
  }
  return { calls, objects: { 'consensus()': tender, 'stateMachine()': machine } }
}
