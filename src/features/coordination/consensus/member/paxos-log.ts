/**
 * The replicated log by Multi-Paxos. The host's datagrams travel over the peers' connections, and the member is a client
 * of its own group. The leader answers with the number of entries that it has applied, and the member waits for as many.
 */
import { OutcomeUnknownError, UnavailableError } from '../../../../core/errors/errors.ts'
import { paxosClient } from '../../../../core/protocols/hosts/paxos/client.ts'
import { decode, encode } from '../../../../core/protocols/hosts/paxos/codec.ts'
import { paxosHost } from '../../../../core/protocols/hosts/paxos/host.ts'
import type { PaxosMachine } from '../../../../core/protocols/hosts/paxos/types.ts'
import { quorums } from '../../../../core/protocols/paxos/quorum.ts'
import type { Network } from '../../../../core/runtime/network.ts'
import { notifier, type Subscribers, subscribers } from '../../../../core/runtime/notifier.ts'
import { type LogOptions, type ReplicatedLog, toStopError } from './log.ts'
import type { Replica } from './replica.ts'

const encoder = new TextEncoder()
const decoder = new TextDecoder()
const addressOf = (member: string): string => `member/${member}`
const addressesOf = (members: readonly string[]) =>
  Object.fromEntries(members.map((member) => [member, addressOf(member)]))

export async function openPaxosLog(options: LogOptions): Promise<ReplicatedLog> {
  const { node, peers, replica, folder, founders, timeoutMs, snapshotEveryEntries } = options
  const { clock, timers } = node.runtime
  const id = peers.self.process
  const runtime = { ...node.runtime, disk: options.disk, network: networkOverPeers(options) }
  const progress = subscribers()
  const configuration = {
    members: founders,
    quorums: quorums(founders.length),
    addresses: addressesOf(founders),
    retired: [],
  }
  const host = await paxosHost(runtime, {
    id,
    folder,
    address: addressOf(id),
    machine: toPaxosMachine(replica, progress),
    observer: node.observer,
    genesis: { configuration, alpha: 16 },
    snapshotEvery: snapshotEveryEntries,
    keep: snapshotEveryEntries / 10,
    electionMs: options.electionMs,
    heartbeatMs: options.heartbeatMs,
    segmentBytes: 8_388_608,
  })
  // A client begins at this member, which names the leader.
  const clientAt = (port: string) =>
    paxosClient(runtime, { address: `${port}/${id}`, members: [addressOf(id)] })
  const [writer, reader] = await Promise.all([clientAt('writer'), clientAt('reader')])

  async function barrier(): Promise<void> {
    const untilMs = clock.monotonicMs() + timeoutMs
    const applied = decode<number>(await reader.question(new Uint8Array(), { timeoutMs }))
    const progressed = notifier(timers)
    const unsubscribe = progress.add(progressed.notify)
    while (replica.applied < applied && clock.monotonicMs() < untilMs) {
      await progressed.wait({ timeoutMs: 100, background: true })
    }
    unsubscribe()
    if (replica.applied < applied) throw new UnavailableError('this member is behind the leader')
  }

  return {
    barrier,
    async append(entry) {
      const applied = decode<number>(await writer.command(entry, { timeoutMs }))
      if (replica.applied >= applied) return
      // A follower learns what was chosen from the next heartbeat, and a question makes the leader send one now.
      await barrier().catch((cause: unknown) => {
        throw new OutcomeUnknownError('the command was chosen, but its answer is not known here', {
          cause,
        })
      })
    },
    changeMembers: (members) =>
      host.change({ members, addresses: addressesOf(members) }, { timeoutMs }),
    status() {
      const { leader, configuration, isChanging, firstSlot, lastSlot } = host.status()
      const { members, retired } = configuration
      return { leader, members, retired, isChanging, entries: lastSlot - firstSlot + 1 }
    },
    stopped: host.stopped.then(toStopError),
    close: async () => void (await Promise.all([writer.close(), reader.close(), host.close()])),
  }
}

/** The host's datagrams are UTF-8. Ports carry the id of the group, so a process with other founders reaches none. */
function networkOverPeers({ node, peers, groupId }: LogOptions): Network {
  return {
    ...node.runtime.network,
    async bind(address, receive) {
      peers.ports.set(groupId + address, (source, text) =>
        receive({ source, bytes: encoder.encode(text) }),
      )
      return {
        address,
        send: (target, bytes) => peers.post(address, groupId + target, decoder.decode(bytes)),
        close: async () => void peers.ports.delete(groupId + address),
      }
    },
  }
}

function toPaxosMachine(replica: Replica, progress: Subscribers): PaxosMachine {
  return {
    apply(_, entry) {
      replica.apply(entry)
      progress.notify()
      return encode(replica.applied)
    },
    query: () => encode(replica.applied),
    snapshot: () => replica.snapshot(),
    restore(snapshot) {
      replica.restore(snapshot)
      progress.notify()
    },
  }
}
