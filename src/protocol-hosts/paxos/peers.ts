/**
 * Looks up a member's address in the configurations, or else uses the source of its last message.
 */
import type { NodeId } from '../../protocols/paxos/ballot.ts'
import type { PaxosState } from '../../protocols/paxos/paxos.ts'

export interface AddressBook {
  addressOf(node: NodeId | undefined): string | undefined
  heard(node: NodeId, source: string): void
}

/** Beyond this limit, the least recently seen address is evicted. */
const strangersMax = 100

export function addressBook({ durable }: PaxosState): AddressBook {
  const strangers = new Map<NodeId, string>()

  function known(node: NodeId): string | undefined {
    for (const { configuration } of durable.configurations.toReversed()) {
      const address = configuration.addresses[node]
      if (address !== undefined) return address
    }
    return durable.genesis.configuration.addresses[node]
  }

  return {
    addressOf(node) {
      return node === undefined ? undefined : (known(node) ?? strangers.get(node))
    },
    heard(node, source) {
      if (known(node) !== undefined) return
      strangers.delete(node)
      strangers.set(node, source)
      const [first] = strangers.keys()
      if (strangers.size > strangersMax && first !== undefined) strangers.delete(first)
    },
  }
}
