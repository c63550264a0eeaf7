/**
 * Watches the registry for inspectable processes, and creates an RPC client for each on first use. During a registry outage it
 * keeps the last list.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { membershipList } from '../../../core/primitives/registration/membership-list.ts'
import { watchRegistry } from '../../../core/primitives/registration/registry-watch.ts'
import { lacksSchema } from '../../../core/runtime/migrations/migrator.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { roundRobin } from '../../../features/services/balancing/balancer.ts'
import { endpointAt, fixedEndpoints } from '../../../features/services/endpoint.ts'
import { type RpcClient, rpcClient } from '../../../features/services/rpc/client.ts'
import {
  derivePeerKeys,
  type PeerEntry,
  type PeerProcedures,
  parsePeerEntry,
  peerLimits,
  peerPrefix,
  peerService,
} from './peer-protocol.ts'

export interface PeerDirectory {
  present(): readonly PeerEntry[]
  /** The processes whose registration expired in the last five minutes, without those that stopped gracefully. */
  vanished(): readonly PeerEntry[]
  /** @throws {UnavailableError} it is not registered. */
  client(instance: string): RpcClient<PeerProcedures>
  close(): Promise<void>
}

const vanishedMs = 300_000
const timeoutMs = 10_000

export async function openPeerDirectory(
  node: HoldfastNode,
  secret: string | undefined,
  signal: AbortSignal,
): Promise<PeerDirectory> {
  const { runtime } = node
  const members = membershipList({ prefix: peerPrefix, read: parsePeerEntry })
  /** Keyed by salt, so that a restarted process gets a new client. */
  const clients = new Map<string, RpcClient<PeerProcedures>>()
  const updates = notifier(runtime.timers)
  let present = new Map<string, PeerEntry>()

  function keepOnly(entries: readonly PeerEntry[]): void {
    present = new Map(entries.map((entry) => [entry.instance, entry]))
    const salts = new Set(entries.map(({ salt }) => salt))
    for (const [salt, client] of clients) {
      if (salts.has(salt)) continue
      client.close()
      clients.delete(salt)
    }
  }

  const watch = watchRegistry(runtime, await node.port('registry'), {
    prefix: peerPrefix,
    report: { observer: node.observer, task: 'the list of inspectable processes' },
    onRejected: updates.notify,
    // The first process to register creates the tables on MySQL, and an operator's console may not.
    isUnused: lacksSchema,
    onUpdate(update) {
      members.apply(update, runtime.clock.monotonicMs())
      keepOnly(members.present())
      updates.notify()
    },
  })
  await updates.wait({ timeoutMs, signal })

  return {
    present: members.present,
    vanished: () =>
      members
        .vanished()
        .filter(({ sinceMs }) => runtime.clock.monotonicMs() - sinceMs < vanishedMs)
        .map(({ value }) => value),
    client(instance) {
      const entry = present.get(instance)
      if (entry === undefined && watch.state === 'starting') {
        throw new UnavailableError(
          `the registry has not responded, so "${instance}" cannot be found`,
        )
      }
      if (entry === undefined) {
        throw new UnavailableError(
          `no process "${instance}" is registered; has it called inspectable(node)?`,
        )
      }
      const client =
        clients.get(entry.salt) ??
        rpcClient(runtime, peerService, {
          source: fixedEndpoints([endpointAt(entry.address)]),
          balancer: roundRobin().picker(runtime),
          tls: derivePeerKeys(node, secret, entry.salt),
          limits: peerLimits,
          timeoutMs,
          connectTimeoutMs: timeoutMs,
        })
      clients.set(entry.salt, client)
      return client
    },
    async close() {
      await watch.close()
      keepOnly([])
    },
  }
}
