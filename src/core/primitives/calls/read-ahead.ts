/**
 * The memory for messages that the consumers of a node have read and not finished. Sizes are in characters.
 *
 * A consumer may read ahead while it holds less than is free. One backlog therefore takes half of the budget, two take a third
 * each, and a further consumer always finds room (the dynamic threshold of Choudhury and Hahne).
 */
import { processWide } from '../../runtime/modules/process-wide.ts'

export interface ReadAhead {
  /** How much more this consumer may read. Without room it must still read what its idle handlers need. */
  room(): number
  /** Counts what the consumer holds or has asked for. A negative size gives it back. */
  add(size: number): void
  /** Whether the node holds twice its budget, because handlers and retries keep that much. */
  isOverdrawn(): boolean
}

interface SizedMessage {
  readonly body: string
  readonly headers?: Readonly<Record<string, string>> | undefined
}

const budgetSize = 40_000_000
/** For the id, the key and the objects around a message. */
const overheadSize = 200

const budgets = processWide('read-ahead.budgets', () => new WeakMap<object, { used: number }>())

export function sizeOfMessage({ body, headers }: SizedMessage): number {
  let size = overheadSize + body.length
  for (const name in headers) size += name.length + (headers[name]?.length ?? 0)
  return size
}

export const sizeOfMessages = (messages: readonly SizedMessage[]): number =>
  messages.reduce((sum, message) => sum + sizeOfMessage(message), 0)

/** Opens one consumer's account in the budget of this runtime. */
export function openReadAhead(runtime: object): ReadAhead {
  const budget = budgets.get(runtime) ?? { used: 0 }
  budgets.set(runtime, budget)
  let held = 0
  return {
    room: () => Math.max(0, (budgetSize - budget.used - held) / 2),
    add(size) {
      held += size
      budget.used += size
    },
    isOverdrawn: () => budget.used >= 2 * budgetSize,
  }
}
