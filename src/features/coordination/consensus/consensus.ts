/**
 * Consensus: a group decides one value per key, once and for ever. It is a replicated state machine in which the first
 * proposal of a key wins.
 *
 * Guaranteed: all who propose a key get the same value, and one of them has proposed it.
 * Not guaranteed: a decision without a majority. Nothing is ever forgotten, so a group takes 1_000_000 keys and 64 Mi characters.
 */

import { LimitExceededError } from '../../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../../core/errors/inner-outcome.ts'
import {
  requireNode,
  requireObject,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkSignalOption } from '../../../core/options/signal-option.ts'
import type { HoldfastNode, Part, Waiting } from '../../../core/ports/node.ts'
import type { AsStored, OnlyIfStoringChanges } from '../../../core/values/codec.ts'
import type { Versioned } from '../../../core/values/schema.ts'
import { requireVersioned, versionedValues } from '../../../core/values/versioned.ts'
import { type Decisions, decide, fitsHeap, keysMax, sizeMax } from './decisions.ts'
import { createGroup, type Group } from './group.ts'
import { type Protocol, snapshotBytesMax, validateProtocol } from './protocol.ts'

const names = optionNames<ConsensusOptions<unknown>>({
  protocol: true,
  schema: true,
  version: true,
  upgrade: true,
})

export interface ConsensusOptions<Value, Input = Value> extends Versioned<Value, Input> {
  /** `raft(…)` or `paxos(…)`, with the founding members. */
  readonly protocol: Protocol
}

export interface Consensus<Value, Input = Value> extends Group {
  /**
   * Proposes a value for a key. The first proposal that commits wins.
   * @param key 1 to 512 characters.
   * @returns the chosen value, which may be another process's.
   * @throws {OutcomeUnknownError | UnavailableError} there is no majority. It is safe to propose again.
   */
  propose(key: string, value: Input, options?: Waiting): Promise<Value>
}

/**
 * Defines a consensus whose type has instances of classes, which are returned as plain data.
 *
 * @example
 * const starts = consensus<Date>(node, 'starts', { protocol: raft({ members: ['a', 'b', 'c'] }) })
 * const chosen = new Date(await starts.propose('sale', new Date()))
 */
export function consensus<Value>(
  node: HoldfastNode,
  name: string,
  options: ConsensusOptions<Value> & { readonly schema?: undefined },
  ...none: OnlyIfStoringChanges<NoInfer<Value>>
): Consensus<AsStored<Value>, Value>
/**
 * Defines a consensus group that chooses one value for each key, permanently. All proposers of a key get the same
 * value.
 *
 * It needs a majority of the members. The process takes part from `node.start()` or its first call.
 *
 * @example
 * const winners = consensus<string>(node, 'winners', { protocol: raft({ members: ['a', 'b', 'c'] }) })
 * const winner = await winners.propose('auction-7', 'ann')
 */
export function consensus<Value, Input = Value>(
  node: HoldfastNode,
  name: string,
  options: ConsensusOptions<Value, Input>,
): Consensus<Value, Input>
export function consensus<Value>(
  node: HoldfastNode,
  name: string,
  options: ConsensusOptions<Value>,
): Consensus<Value> {
  requireNode(node)
  requireText('name of the consensus', name, 60)
  const subject = `the consensus "${name}"`
  requireObject(`options of ${subject}`, options, ['protocol'])
  requireVersioned(subject, options)
  const protocol = validateProtocol(subject, options.protocol)
  checkOptionNames(node, subject, options, names)
  return node.part('consensus', name, options, () => createConsensus(node, name, protocol, options))
}

function createConsensus<Value>(
  node: HoldfastNode,
  name: string,
  protocol: Protocol,
  options: ConsensusOptions<Value>,
): Consensus<Value> & Part {
  const subject = `the consensus "${name}"`
  const values = versionedValues(`a value of ${subject}`, { ...options, codec: undefined })
  const { submit, read, heapBytes, part } = createGroup(node, {
    kind: 'consensus',
    name,
    subject,
    protocol,
    version: 1,
    idsMax: 1,
    initial: JSON.stringify({ count: 0, size: 0, chosen: {} }),
    apply: decide,
    isVerified: false,
  })

  /**
   * @returns the value that is chosen already, or `undefined` if the proposal is to be made.
   * @throws {LimitExceededError} none is chosen, and there is no room for it.
   */
  async function findChosen(proposal: readonly [string, string], signal: AbortSignal | undefined) {
    const find = (consistency: 'eventual' | 'linearizable') =>
      read(consistency, signal, ({ state, snapshotBytes }) => ({
        value: (state as Decisions).chosen[proposal[0]],
        fits: fitsHeap(state as Decisions, proposal, heapBytes()),
        // The rest is for the keys that are chosen until the next snapshot.
        isFull: snapshotBytes > 0.75 * snapshotBytesMax[protocol.protocol],
      }))
    const local = await find('eventual')
    if (local.value !== undefined || (local.fits && !local.isFull)) return local.value
    // A full group still answers for its keys, and the local replica may be stale.
    const { value, fits, isFull } = await find('linearizable')
    if (value !== undefined || (fits && !isFull)) return value
    throw new LimitExceededError(
      isFull
        ? `${subject} has filled what a snapshot of Paxos can hold; use a group with another name`
        : `${subject} has filled its tenth of this process's heap; raise --max-old-space-size on all members, or use a group with another name`,
    )
  }

  return {
    ...part,
    async propose(key, value, waitOptions) {
      requireText('key', key, 512)
      requireOptions('options of propose', waitOptions)
      checkSignalOption(node, `propose() of ${subject}`, waitOptions)
      const signal = waitOptions?.signal
      const own = JSON.stringify(await values.store(value))
      const proposal = [`:${key}`, own] as const
      const chosen =
        (await findChosen(proposal, signal)) ??
        (await submit(proposal, { signal, isRepeatable: true }))
      if (typeof chosen !== 'string') {
        throw new LimitExceededError(
          `${subject} has ${keysMax} keys or ${sizeMax} characters, which is its limit; use a group with another name`,
        )
      }
      return values.read(JSON.parse(chosen)).catch((error: unknown) => {
        throw chosen === own ? withUnknownOutcome(error) : error
      })
    },
  }
}
