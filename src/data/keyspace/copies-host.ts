/**
 * Hosts the state machines of a keyspace. It connects them to peers and a file, and turns their responses into promises.
 */

import { outcomeOf } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { hostMachine } from '../../primitives/peers/machine-host.ts'
import type { Answer, KeyspaceMachine, Request, Stored } from '../../protocols/keyspace/contract.ts'
import { keyspaceMachine } from '../../protocols/keyspace/keyspace.ts'
import type { Vector } from '../../protocols/keyspace/vector.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { sleep } from '../../runtime/sleep.ts'
import { textHash } from '../../services/hashing/half-sip-hash.ts'
import { type CopyFile, openCopyFile } from './copy-file.ts'
import { type CopyHealth, copyHealth } from './copy-health.ts'
import { type Multiplexer, multiplexer, type ShardEvent, type ShardMessage } from './multiplexer.ts'
import { layoutOf, shardsOf } from './placement.ts'
import type { StoreDefinition } from './store-definition.ts'

export interface CopiesHost extends Pick<CopyHealth, 'filled'> {
  shardOf(key: string): number
  request(shard: number, request: Request, signal: AbortSignal | undefined): Promise<Answer>
  position(): readonly Vector[]
  awaited(): readonly string[]
  /** Passes on the data that other members lack for up to `drainMs`, then ends the calls that are still open. */
  close(drainMs: number): Promise<void>
}

const everyMs = 1_000
/** A member that cannot reach any other stops after this time, with its last writes on its own disk only. */
const handOverMs = 500

/** @param onFatalError is called if the file can never be written again. */
export async function openCopies(
  node: HoldfastNode,
  definition: StoreDefinition,
  failed: (error: unknown) => void,
): Promise<CopiesHost> {
  const { kind, name, folder, members } = definition
  const hasFile = folder !== undefined && members.includes(node.runtime.identity.process)
  const file = hasFile ? await openCopyFile(node, folder, [kind, name]) : undefined
  try {
    const machines = machinesOf(node, definition, await file?.load(layoutOf(definition)))
    return await hostOf(node, definition, { machines, file, failed })
  } catch (error) {
    await file?.close()
    throw error
  }
}

function machinesOf(
  { runtime: { clock, identity, random } }: HoldfastNode,
  definition: StoreDefinition,
  stored: ReadonlyMap<number, Stored> | undefined,
): readonly KeyspaceMachine[] {
  const shards = shardsOf(definition)
  const { sizeMax = 268_435_456, copies, timeoutMs } = definition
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

interface Pieces {
  readonly machines: readonly KeyspaceMachine[]
  readonly file: CopyFile | undefined
  failed(error: unknown): void
}

async function hostOf(
  node: HoldfastNode,
  definition: StoreDefinition,
  { machines, file, failed }: Pieces,
): Promise<CopiesHost> {
  const { kind, name } = definition
  const { clock, timers } = node.runtime
  const calls = new Map<number, { answer(answer: Answer): void; cancel(): void }>()
  const hash = textHash(undefined)
  const writes = trackOutage(node, {
    task: `file of ${kind} "${name}"`,
    fields: { kind, name },
    failedEvent: 'copyNotWritten',
  })
  let isClosed = false
  let ids = 0
  const isStoredReady = machines.map((machine) => machine.status().isReady)

  async function store(shard: number, stored: Stored): Promise<void> {
    while (!isClosed) {
      try {
        await file?.write(shard, stored)
        isStoredReady[shard] = stored.header.isReady
        writes.recovered()
        break
      } catch (error) {
        if (isClosed) return
        writes.failed(error)
        if (outcomeOf(error) === 'invalid') return failed(error)
        await sleep(timers, everyMs, { background: true })
      }
    }
    if (!isClosed) host.run((_, nowMs) => machines[shard]?.written(nowMs))
  }

  const host = await hostMachine<Multiplexer, ShardMessage, ShardEvent>(node, {
    ...{ kind, name, transport: 'streams', addressing: 'process' },
    create: () => multiplexer(definition, machines),
    event([shard, event]) {
      if (event.type === 'write') void store(shard, event)
      else calls.get(event.id)?.answer(event)
    },
  })
  const withdraw = node.observer.snapshot(`copies/${kind}/${name}`, () =>
    shardsOf(definition).map((members, shard) => ({ members, ...machines[shard]?.status() })),
  )
  const health = copyHealth(node, definition, {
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
        const id = ++ids
        const cancel = (): void => host.run(() => machines[shard]?.cancel(id))
        function answer(answered: Answer): void {
          calls.delete(id)
          signal?.removeEventListener('abort', cancel)
          resolve(answered)
        }
        calls.set(id, { answer, cancel })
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
      withdraw()
      await Promise.all([host.close(), file?.close()])
    },
  }
}
