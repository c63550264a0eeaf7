/**
 * A distributed hash table keeps values in the memory of the processes that define it, and finds them by Kademlia.
 *
 * While the processes can reach each other, `get` returns the last value whose `set` has returned, unless all its replicas
 * crashed before they were replaced. A stopping process hands its values over first. There is no durability and no consistency
 * during a partition, and reads can miss while many more processes join than were present.
 */

import {
  DeadlineExceededError,
  LimitExceededError,
  OutcomeUnknownError,
} from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireLength,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkSignalOption } from '../../../core/options/signal-option.ts'
import type { HoldfastNode, Part, Running, Waiting } from '../../../core/ports/node.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { abortedWaitError, untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import type { AsStored, DefaultEncoding, OnlyIfStoringChanges } from '../../../core/values/codec.ts'
import {
  requireVersioned,
  type VersionedOptions,
  versionedValues,
  type WriteVersionOptions,
} from '../../../core/values/versioned.ts'
import type { HashTableMember } from './member.ts'

const loadMember = lazyModule(() => import('./member.ts'))

export interface DhtOptions<Value, Input = unknown>
  extends VersionedOptions<Value, Input>,
    WriteVersionOptions<NoInfer<Value>> {
  /** The replication factor: the number of processes that keep each value, 1 to 16. */
  readonly copies: number
  /**
   * The TTL of a value, counted from its `set`. 1 to 31_622_400_000 (366 days).
   * @defaultValue 86_400_000
   */
  readonly retainMs?: number
}

export interface Dht<Value, Input = Value> extends Running {
  /**
   * @param key 1 to 200 characters.
   * @returns `undefined` if none of the closest processes that responded has the value.
   * @throws {DeadlineExceededError} if no value was found, and too few processes responded to be sure.
   */
  get(key: string, options?: Waiting): Promise<Value | undefined>
  /**
   * Stores `copies` copies, or one on each process if there are fewer. It fails unless most of them are confirmed.
   * @param value at most 262_144 characters of JSON.
   * @throws {OutcomeUnknownError} too few have confirmed. The value may be read all the same.
   * @throws {LimitExceededError} the closest processes are full.
   */
  set(key: string, value: Input): Promise<void>
}

const dhtNames = optionNames<DhtOptions<unknown>>(
  {
    schema: true,
    version: true,
    upgrade: true,
    writeVersion: true,
    downgrade: true,
    codec: true,
    copies: true,
    retainMs: true,
  },
  { ttl: 'retainMs', ttlMs: 'retainMs', replicas: 'copies' },
)

/**
 * Defines a distributed hash table (Kademlia) in the memory of the processes that define it.
 *
 * This process holds values from `node.start()`, or its first call, until it stops. Nothing is stored on disk, so use
 * it only for values that you can compute again.
 *
 * @example
 * const thumbnails = dht<string>(node, 'thumbnails', { copies: 3 })
 * await thumbnails.set('kelp-soap', 'a small picture')
 * const thumbnail = await thumbnails.get('kelp-soap')
 */
export function dht<Value = unknown>(
  node: HoldfastNode,
  name: string,
  options: DhtOptions<Value> & DefaultEncoding,
  ...none: OnlyIfStoringChanges<Value>
): Dht<AsStored<Value>, Value>
export function dht<Value = unknown, Input = Value>(
  node: HoldfastNode,
  name: string,
  options: DhtOptions<Value, Input>,
): Dht<Value, Input>
export function dht<Value>(
  node: HoldfastNode,
  name: string,
  options: DhtOptions<Value>,
): Dht<Value> {
  requireNode(node)
  requireText('name of the hash table', name, 100)
  const subject = `the hash table "${name}"`
  requireObject(`options of ${subject}`, options, ['copies'])
  checkOptionNames(node, subject, options, dhtNames)
  const { copies, retainMs = 86_400_000 } = options
  requireInteger(`copies of ${subject}`, copies, 1, 16)
  requireInteger(`retainMs of ${subject}`, retainMs, 1, 31_622_400_000)
  requireVersioned(subject, options)
  return node.part('dht', name, options, () => createDhtPart(node, name, { ...options, retainMs }))
}

function createDhtPart<Value>(
  node: HoldfastNode,
  name: string,
  options: DhtOptions<Value> & { readonly retainMs: number },
): Dht<Value> & Part {
  const { copies, retainMs } = options
  const subject = `the hash table "${name}"`
  const values = versionedValues(`a value of ${subject}`, options)
  const labels = { table: name }
  const opened = openOnce(async () => (await loadMember()).openMember(node, name, copies))
  const writes = trackCalls(node, subject)
  const lifecycle = createLifecycle(subject, {
    async drain(drainMs) {
      const { clock } = node.runtime
      const endMs = clock.monotonicMs() + drainMs
      // The rest of the time is for handing the values over.
      await writes.drain(drainMs / 2)
      await (await opened.settled())?.leave(Math.max(0, endMs - clock.monotonicMs()))
    },
  })

  function open(): Promise<HashTableMember> {
    lifecycle.stopping.throwIfAborted()
    return opened()
  }

  async function read(key: string): Promise<Value | undefined> {
    const member = await open()
    const { value, closest, hops } = await member.get(key)
    node.observer.measure('hashTableHops', hops, labels)
    if (value !== undefined) return values.read(JSON.parse(value))
    if (closest.length >= member.majority()) return undefined
    throw new DeadlineExceededError(
      'not-applied',
      `only ${closest.length} of the processes of ${subject} answered; expected ${member.majority()}`,
    )
  }

  return {
    async get(key, waiting) {
      requireText('key', key, 200)
      requireOptions('options', waiting)
      checkSignalOption(node, subject, waiting)
      if (waiting?.signal?.aborted) throw abortedWaitError(waiting.signal)
      return untilAborted(read(key), waiting?.signal)
    },
    async set(key, input) {
      requireText('key', key, 200)
      const value = JSON.stringify(await values.store(input))
      requireLength(`a value of ${subject} as JSON`, value, 262_144)
      const member = await open()
      const stamp = Math.floor(node.runtime.clock.wallMs())
      const { holders, isInDoubt } = await writes.run(() =>
        member.set({ key, value, retainMs, stamp }),
      )
      if (holders.length >= member.majority()) return
      if (holders.length === 0 && !isInDoubt)
        throw new LimitExceededError(`the processes of ${subject} are full, or are stopping`)
      throw new OutcomeUnknownError(
        `only ${holders.length} of the processes of ${subject} confirmed the value; expected ${member.majority()}`,
      )
    },
    ...lifecycle.running,
    async start() {
      await open()
    },
  }
}
