/**
 * Hosts the state machines of a keyspace. It connects them to peers and a file, and turns their responses into promises.
 */

import { outcomeOf } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { hostMachine } from '../../../core/primitives/peers/machine-host.ts'
import { keyspaceMachine } from '../../../core/protocols/keyspace/keyspace.ts'
import type {
  CallResult,
  KeyspaceMachine,
  Request,
  Stored,
} from '../../../core/protocols/keyspace/types.ts'
import type { Vector } from '../../../core/protocols/keyspace/vector.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import { textHash } from '../../services/hashing/half-sip-hash.ts'
import {
  createMultiplexer,
  type Multiplexer,
  type ShardEvent,
  type ShardMessage,
} from './multiplexer.ts'
import { assignShards, encodeLayout } from './placement.ts'
import { openReplicaFile, type ReplicaFile } from './replica-file.ts'
import { monitorReplicas, type ReplicaHealth } from './replica-health.ts'
import type { StoreDefinition } from './store-definition.ts'

export interface ReplicaHost extends Pick<ReplicaHealth, 'filled'> {
  shardOf(key: string): number
  request(shard: number, request: Request, signal: AbortSignal | undefined): Promise<CallResult>
  position(): readonly Vector[]
  awaited(): readonly string[]
  /** Passes on the data that other members lack for up to `drainMs`, then ends the calls that are still open. */
  close(drainMs: number): Promise<void>
}

const everyMs = 1_000
/** A member that cannot reach any other stops after this time, with its last writes on its own disk only. */
const handOverMs = 500
/** How long a stop waits for a disk that hangs. The file stays locked until it is closed. */
const closeWaitMs = 5_000

/** @param onFatalError is called if the file can never be written again. */
export async function openReplicaHost(
  node: HoldfastNode,
  definition: StoreDefinition,
  onFatalError: (error: unknown) => void,
): Promise<ReplicaHost> {
  const { kind, name, folder, members } = definition
  const hasFile = folder !== undefined && members.includes(node.runtime.identity.process)
  const file = hasFile ? await openReplicaFile(node, folder, [kind, name]) : undefined
  try {
    const sizeMax = definition.sizeMax ?? (await defaultSizeMax(node, definition))
    const stored = await file?.load(encodeLayout(definition))
    const machines = createMachines(node, { ...definition, sizeMax }, stored)
    return await createHost(node, definition, { machines, file, onFatalError })
  } catch (error) {
    await file?.close()
    throw error
  }
}

/** A character takes up to two bytes, and a member holds replaced values while it writes or sends them. */
async function defaultSizeMax(
  { runtime }: HoldfastNode,
  { evicts }: StoreDefinition,
): Promise<number> {
  const heapBytes = (await runtime.heapLimitBytes?.()) ?? Number.POSITIVE_INFINITY
  return Math.min(evicts ? 67_108_864 : 268_435_456, Math.floor(heapBytes / 5))
}

function createMachines(
  { runtime: { clock, identity, random } }: HoldfastNode,
  definition: StoreDefinition & { readonly sizeMax: number },
  stored: ReadonlyMap<number, Stored> | undefined,
): readonly KeyspaceMachine[] {
  const shards = assignShards(definition)
  const { sizeMax, copies, timeoutMs } = definition
  return shards.map((members, shard) =>
    keyspaceMachine({
      ...definition,
      members,
      self: identity.process,
      // The process's own incarnation would not do, because it may stop a keyspace and define it again.
      incarnation: random.id('keyspace-incarnation'),
      stored: stored?.get(shard),
      isDurable: stored !== undefined,
      isShard: shards.length > 1,
      sizeMax: shards.length > 1 ? sizeMax / copies : sizeMax,
      retryMs: Math.min(250, timeoutMs / 10),
      everyMs,
      wallMs: () => clock.wallMs(),
    }),
  )
}

interface HostParts {
  readonly machines: readonly KeyspaceMachine[]
  readonly file: ReplicaFile | undefined
  onFatalError(error: unknown): void
}

async function createHost(
  node: HoldfastNode,
  definition: StoreDefinition,
  { machines, file, onFatalError }: HostParts,
): Promise<ReplicaHost> {
  const { kind, name } = definition
  const { clock, timers } = node.runtime
  const calls = new Map<number, { answer(reply: CallResult): void; cancel(): void }>()
  const hash = textHash(undefined)
  const writes = trackOutage(node, {
    task: `file of ${kind} "${name}"`,
    fields: { kind, name },
    failedEvent: 'copyNotWritten',
  })
  let isClosed = false
  let lastId = 0
  /** For each shard, whether the file says that its replica is ready. The machine says so earlier. */
  const isStoredReady = machines.map((machine) => machine.status().isReady)

  /** Writes a machine's changes to the file until that succeeds, and then tells the machine. */
  async function store(shard: number, stored: Stored): Promise<void> {
    while (!isClosed) {
      try {
        if (file !== undefined) await writes.watch(file.write(shard, stored))
        isStoredReady[shard] = stored.header.isReady
        writes.recovered()
        break
      } catch (error) {
        if (isClosed) return
        writes.failed(error)
        if (outcomeOf(error) === 'invalid') return onFatalError(error)
        await sleep(timers, everyMs, { background: true })
      }
    }
    if (!isClosed) host.run((_, nowMs) => machines[shard]?.written(nowMs))
  }

  const host = await hostMachine<Multiplexer, ShardMessage, ShardEvent>(node, {
    kind,
    name,
    transport: 'streams',
    addressing: 'process',
    create: () => createMultiplexer(definition, machines),
    event([shard, event]) {
      if (event.type === 'write') void store(shard, event)
      else calls.get(event.id)?.answer(event)
    },
  })
  const unpublish = node.observer.snapshot(`copies/${kind}/${name}`, () =>
    assignShards(definition).map((members, shard) => ({ members, ...machines[shard]?.status() })),
  )
  const health = monitorReplicas(node, definition, {
    machines,
    registered: host.peers.current,
    isStoring: () =>
      file !== undefined &&
      machines.some((machine, shard) => machine.status().isReady && !isStoredReady[shard]),
  })

  return {
    filled: health.filled,
    shardOf: (key) => (machines.length === 1 ? 0 : (hash(key).low >>> 0) % machines.length),
    position: () => machines.map((machine) => machine.position()),
    awaited: () => [...new Set(machines.flatMap((machine) => machine.status().awaited))],
    request: (shard, request, signal) =>
      new Promise((resolve) => {
        const id = ++lastId
        const cancel = (): void => host.run(() => machines[shard]?.cancel(id))
        function respond(response: CallResult): void {
          calls.delete(id)
          signal?.removeEventListener('abort', cancel)
          resolve(response)
        }
        calls.set(id, { answer: respond, cancel })
        signal?.addEventListener('abort', cancel)
        host.run((_, nowMs) => machines[shard]?.request(nowMs, id, request))
      }),
    async close(drainMs) {
      const drainedAtMs = clock.monotonicMs() + drainMs
      const untilMs = clock.monotonicMs() + Math.min(drainMs, handOverMs)
      for (const machine of machines) host.run((_, nowMs) => machine.leave(nowMs))
      while (clock.monotonicMs() < untilMs && !machines.every((machine) => machine.isDrained()))
        await sleep(timers, 5)
      await health.handOver(drainedAtMs)
      health.close()
      isClosed = true
      for (const { cancel } of calls.values()) cancel()
      unpublish()
      await Promise.all([
        host.close(),
        file && settledWithin(timers, closeWaitMs, file.close().catch(writes.failed)),
      ])
    },
  }
}
