/**
 * This process as a member of a hash table: hosts the Kademlia machine, and turns its events into promises. The
 * registry gives the seeds; keys are found through the routing table.
 */
import {
  ClosedError,
  LimitExceededError,
  OutcomeUnknownError,
} from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { hostMachine } from '../../../core/primitives/peers/machine-host.ts'
import { kademlia } from '../../../core/protocols/kademlia/kademlia.ts'
import {
  defaultTuning,
  type Kademlia,
  type KademliaEvent,
  type KademliaMessage,
  type Write,
} from '../../../core/protocols/kademlia/types.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { textHash } from '../../services/hashing/half-sip-hash.ts'

type ResultEvent<Type> = Extract<KademliaEvent, { readonly type: Type }>

export interface HashTableMember {
  get(key: string): Promise<ResultEvent<'got'>>
  set(write: Write): Promise<ResultEvent<'stored'>>
  /** Returns a majority of the replicas that the registered processes can hold. */
  majority(): number
  leave(drainMs: number): Promise<void>
}

interface Call {
  resolve(event: KademliaEvent): void
  abort(): void
}

const callsMax = 10_000
const warnEveryMs = 60_000

export async function openMember(
  node: HoldfastNode,
  name: string,
  copies: number,
): Promise<HashTableMember> {
  const { observer } = node
  const { clock, random, timers } = node.runtime
  const subject = `the hash table "${name}"`
  const hash = textHash(name)
  const calls = new Map<number, Call>()
  const left = notifier(timers)
  let lastId = 0
  let isLeaving = false
  let warnAtMs = -Infinity

  const host = await hostMachine<Kademlia, KademliaMessage, KademliaEvent>(node, {
    kind: 'dht',
    name,
    transport: 'datagrams',
    addressing: 'address',
    listsNamesakes: true,
    create: ({ self }) =>
      kademlia({
        self: self.address,
        copies,
        bucketSize: Math.max(defaultTuning.bucketSize, 2 * copies),
        hash: (text) => hash(text).high,
        random: () => random.fraction('dht'),
      }),
    changed: (machine, peers, nowMs) =>
      machine.join(
        nowMs,
        peers.map(({ address }) => address),
      ),
    event(event) {
      if (event.type === 'got' || event.type === 'stored') {
        calls.get(event.id)?.resolve(event)
        calls.delete(event.id)
      } else if (event.type === 'left') left.notify()
      else if (event.type === 'storeRefused' && clock.monotonicMs() >= warnAtMs) {
        warnAtMs = clock.monotonicMs() + warnEveryMs
        observer.event('hashTableFilled', { table: name })
      }
    },
  })
  const unpublish = observer.snapshot(`hashTables/${name}`, () => ({
    table: name,
    copies,
    ...host.machine.counts(),
  }))

  function call<Type extends 'got' | 'stored'>(
    type: Type,
    begin: (machine: Kademlia, nowMs: number, id: number) => void,
  ): Promise<ResultEvent<Type>> {
    return new Promise((resolve, reject) => {
      if (isLeaving) throw new ClosedError(`${subject} was stopped`)
      if (calls.size >= callsMax)
        throw new LimitExceededError(`${callsMax} calls are already waiting for ${subject}`)
      const id = ++lastId
      const Failure = type === 'got' ? ClosedError : OutcomeUnknownError
      calls.set(id, {
        resolve: (event) => resolve(event as ResultEvent<Type>),
        abort: () => reject(new Failure(`${subject} was stopped during the call`)),
      })
      host.run((machine, nowMs) => begin(machine, nowMs, id))
    })
  }

  return {
    get: (key) => call('got', (machine, nowMs, id) => machine.get(nowMs, id, key)),
    set: (write) => call('stored', (machine, nowMs, id) => machine.set(nowMs, id, write)),
    majority: () => (Math.min(copies, host.peers.current().length) >> 1) + 1,
    async leave(drainMs) {
      isLeaving = true
      host.run((machine, nowMs) => machine.leave(nowMs))
      await left.wait({ timeoutMs: drainMs })
      const { repairs } = host.machine.counts()
      if (repairs > 0) observer.event('hashTableHandoverCut', { table: name, values: repairs })
      for (const { abort } of calls.values()) abort()
      unpublish()
      await host.close()
    },
  }
}
