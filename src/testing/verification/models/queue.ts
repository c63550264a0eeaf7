/**
 * A FIFO queue. The state is two persistent linked lists, the front in order and the back reversed, so states share structure.
 * Its hash is updated incrementally.
 */
import { findQueueConflict } from '../containers/queue-conflict.ts'
import type { History, Value } from '../history.ts'
import type { Model } from '../linearizability/model.ts'
import { formatValue, hashValue } from './value.ts'

export type QueueInput =
  { readonly type: 'enqueue'; readonly value: Value } | { readonly type: 'dequeue' }

/** The dequeued value, or null if the queue was empty. It is ignored for an enqueue. */
export type QueueOutput = Value

interface Link {
  readonly value: Value
  readonly next: Link | undefined
}

export interface QueueState {
  readonly front: Link | undefined
  readonly back: Link | undefined
  readonly size: number
  /** Sum of the value hashes, each times a power of `base`: the youngest to the power 0. */
  readonly hash: number
}

const base = 0x01000193
const powers: number[] = [1]

function power(exponent: number): number {
  while (powers.length <= exponent) powers.push(Math.imul(powers.at(-1) ?? 1, base))
  return powers[exponent] ?? 1
}

/** The model of a FIFO queue. Elements must not be null, which stands for an empty queue. */
export function queue(): Model<QueueState, QueueInput, QueueOutput> {
  return {
    name: 'queue',
    initial: { front: undefined, back: undefined, size: 0, hash: 0 },
    step(state, input, output) {
      if (input.type === 'enqueue') return enqueue(state, input.value)
      if (state.size === 0) return output === undefined || output === null ? state : undefined
      const { front, back } =
        state.front === undefined ? { front: reverse(state.back), back: undefined } : state
      if (front === undefined) return undefined
      if (output !== undefined && !Object.is(output, front.value)) return undefined
      const size = state.size - 1
      const hash = (state.hash - Math.imul(hashValue(front.value), power(size))) | 0
      return { front: front.next, back, size, hash }
    },
    reads: (input, output) => input.type === 'dequeue' && output === null,
    conflict: (operations: History<QueueInput, QueueOutput>) =>
      findQueueConflict(operations, (input) =>
        input.type === 'enqueue' ? { put: input.value } : 'take',
      ),
    equal: sameQueue,
    hash: (state) => state.hash ^ state.size,
    describe: (input, output) =>
      input.type === 'enqueue'
        ? `enqueue ${formatValue(input.value)}`
        : `dequeue → ${formatValue(output)}`,
  }
}

function enqueue(state: QueueState, value: Value): QueueState {
  return {
    front: state.front,
    back: { value, next: state.back },
    size: state.size + 1,
    hash: (Math.imul(state.hash, base) + hashValue(value)) | 0,
  }
}

function reverse(list: Link | undefined): Link | undefined {
  let result: Link | undefined
  for (let link = list; link !== undefined; link = link.next) {
    result = { value: link.value, next: result }
  }
  return result
}

function sameQueue(a: QueueState, b: QueueState): boolean {
  if (a.size !== b.size || a.hash !== b.hash) return false
  if (a.front === b.front && a.back === b.back) return true
  const others = values(b)
  for (const value of values(a)) if (!Object.is(value, others.next().value)) return false
  return true
}

function* values(state: QueueState): Generator<Value, void, undefined> {
  for (let link = state.front; link !== undefined; link = link.next) yield link.value
  for (let link = reverse(state.back); link !== undefined; link = link.next) yield link.value
}
