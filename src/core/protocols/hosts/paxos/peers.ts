/**
 * Looks up a member's address in the configurations, or else uses the source of its last message.
 */
import type { NodeId } from '../../paxos/ballot.ts'
import type { PaxosState } from '../../paxos/paxos.ts'

export interface AddressBook {
  addressOf(node: NodeId | undefined): string | undefined
  recordSource(node: NodeId, source: string): void
}

/** Beyond this limit, the least recently seen address is evicted. */
const unconfiguredMax = 100

export function addressBook({ durable }: PaxosState): AddressBook {
  const unconfigured = new Map<NodeId, string>()

  function configuredAddress(node: NodeId): string | undefined {
    for (const { configuration } of durable.configurations.toReversed()) {
      const address = configuration.addresses[node]
      if (address !== undefined) return address
    }
    return durable.genesis.configuration.addresses[node]
  }

  return {
    addressOf(node) {
      return node === undefined ? undefined : (configuredAddress(node) ?? unconfigured.get(node))
    },
    recordSource(node, source) {
      if (configuredAddress(node) !== undefined) return
      unconfigured.delete(node)
      unconfigured.set(node, source)
      const [first] = unconfigured.keys()
      if (unconfigured.size > unconfiguredMax && first !== undefined) unconfigured.delete(first)
    },
  }
}
