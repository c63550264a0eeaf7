/**
 * The replicated log by Raft. The host has a port of its own, which the others learn by asking this member.
 */

import { UnavailableError } from '../../../../core/errors/errors.ts'
import { advertisedAddress } from '../../../../core/primitives/registration/advertised-address.ts'
import { startRaftHost } from '../../../../core/protocols/hosts/raft/raft-host.ts'
import { memberNetwork } from '../../../../core/protocols/hosts/raft/transport/member-network.ts'
import type { ReplicatedMachine } from '../../../../core/protocols/hosts/raft/types.ts'
import { concatBytes } from '../../../../core/runtime/bytes.ts'
import type { Network } from '../../../../core/runtime/network.ts'
import { createGroupMarker } from './group-marker.ts'
import type { LogPort } from './group-peers.ts'
import { type LogOptions, type ReplicatedLog, toStopError } from './log.ts'
import type { Replica } from './replica.ts'

const pieceBytes = 262_144
const emptyResult = new Uint8Array()

export async function openRaftLog(options: LogOptions): Promise<ReplicatedLog> {
  const { node, peers, folder, founders, groupId, timeoutMs, snapshotEveryEntries } = options
  const id = peers.self.process
  const voters = founders.includes(id) ? founders : []
  const addresses = Object.fromEntries(voters.map((voter) => [voter, voter]))
  const { network, port } = networkByName(options)
  const marker = createGroupMarker(options)
  const host = await startRaftHost(
    {
      id,
      folder,
      clusterId: groupId,
      listen: id,
      advertise: id,
      runtime: { ...node.runtime, disk: options.disk, network },
      bootstrap: { voters, outgoing: [], learners: [], retired: [], addresses },
      bootstrapPolicy: options.bootstrap ?? 'all',
      machine: toRaftMachine(options.replica),
      // The host names its section by the member alone, and a process may be in many groups.
      observer: { ...node.observer, snapshot: () => () => {} },
      snapshotEveryEntries,
      keepEntries: snapshotEveryEntries / 10,
      snapshotEveryBytes: 16_777_216,
      keepBytes: 4_194_304,
      raft: { electionMs: options.electionMs, heartbeatMs: options.heartbeatMs },
      segmentBytes: 4_194_304,
    },
    {
      trustsNetwork: true,
      isGroupNew: marker.isGroupNew,
      directory: () =>
        peers.hasList() ? peers.current().map(({ process }) => process) : undefined,
    },
  )
  const hasLog = (): boolean => host.status().lastIndex > 0
  marker.start(hasLog)
  return {
    port: port(),
    hasLog,
    async append(entry) {
      await host.propose(entry, { timeoutMs })
      await marker.waitUntilWritten()
    },
    barrier: () => host.readBarrier('quorum', { timeoutMs }),
    async changeMembers(members) {
      const before = `${host.status().configuration.voters}`
      for (const member of members) {
        if (Object.hasOwn(host.status().configuration.addresses, member)) continue
        await host.change({ kind: 'add-learner', member, address: member }, { timeoutMs })
      }
      if (`${host.status().configuration.voters}` !== before)
        throw new UnavailableError('another change of members came first')
      // Refused until the learners have caught up.
      await host.change({ kind: 'replace', voters: members, learners: [] }, { timeoutMs })
    },
    status() {
      const { leader, configuration, configurationIndex, commit, firstIndex, lastIndex } =
        host.status()
      const { voters: members, retired, outgoing } = configuration
      const isChanging = outgoing.length > 0 || configurationIndex > commit
      return { leader, members, retired, isChanging, entries: lastIndex - firstIndex + 1 }
    },
    stopped: host.stopped.then(toStopError),
    close: async () => void (await Promise.all([host.close(), marker.close()])),
  }
}

/** A network whose addresses are the names of members, which lets in the same processes as the peers do. */
function networkByName({ node, peers, groupId }: LogOptions): {
  network: Network
  port(): LogPort
} {
  const { runtime, observer, endpoint, namespace } = node
  const { tls } = endpoint
  // With secrets but no TLS, the Raft port is protected by a random key, which the others learn with its address.
  const key = node.encryption.isOn && !tls ? runtime.random.id('raft-key') : undefined
  function securedBy(shared: string | undefined): Network {
    const credentials =
      shared === undefined ? { tls } : { secrets: [new TextEncoder().encode(shared)] }
    return (
      memberNetwork({ runtime, observer, clusterId: `peers.${namespace}`, ...credentials }) ??
      runtime.network
    )
  }
  /** Kept for each member, because a network remembers which handshakes were slow. */
  const dialers = new Map<string, { readonly key: string | undefined; readonly network: Network }>()
  function dialerFor(member: string, shared: string | undefined): Network {
    const known = dialers.get(member)
    const dialer =
      known && known.key === shared ? known : { key: shared, network: securedBy(shared) }
    dialers.set(member, dialer)
    return dialer.network
  }
  const anyPort = (hostPort: string): string => hostPort.replace(/:\d+$/, ':0')
  let address = ''
  const network: Network = {
    ...runtime.network,
    async listen(_, accept) {
      const listener = await securedBy(key).listen(anyPort(endpoint.listen), accept)
      address = advertisedAddress(anyPort(peers.self.address), listener.address)
      return listener
    },
    async connect(member, connectOptions) {
      const description = await peers.describe(member)
      if (description?.groupId === groupId && description.port)
        return dialerFor(member, description.port.key).connect(
          description.port.address,
          connectOptions,
        )
      throw new UnavailableError(`the member "${member}" is not found`)
    },
  }
  return { network, port: () => ({ address, key }) }
}

function toRaftMachine(replica: Replica): ReplicatedMachine {
  return {
    apply(_, entry) {
      replica.apply(entry)
      return emptyResult
    },
    snapshot() {
      const bytes = replica.snapshot()
      const length = Math.ceil(bytes.length / pieceBytes)
      return Array.from({ length }, (_, index) =>
        bytes.subarray(index * pieceBytes, (index + 1) * pieceBytes),
      )
    },
    restore: (pieces) => replica.restore(concatBytes(pieces)),
  }
}
