/**
 * A consensus group as a part of the node: it takes calls, opens this process's member when it is first needed, and
 * ends with it. The protocols are loaded only then.
 *
 * Commands, the two kinds of read and changes of members each have a queue (`pending-calls.ts`), which batches and
 * retries them. Each queue is defined by a function that checks whether the member can serve now, and returns the
 * function that sends a batch.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import {
  ClosedError,
  KeyReusedError,
  OutcomeUnknownError,
  refuse,
} from '../../../core/errors/errors.ts'
import { markCrossed } from '../../../core/errors/inner-outcome.ts'
import { drainMsOf, requireInteger } from '../../../core/options/arguments.ts'
import type { HoldfastNode, Part, Running, StopOptions } from '../../../core/ports/node.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { sharedAbortController } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { requireDepth } from '../../../core/values/nesting.ts'
import { exactJson } from './json.ts'
import type { Member } from './member/member.ts'
import type { CommandResult, Definition, Replica } from './member/replica.ts'
import { type Call, PendingCalls, type PendingCallsOptions } from './pending-calls.ts'
import { entryBytesMax, requireMembers } from './protocol.ts'

/** A member of a consensus group. Its `signal` also aborts when this process is removed from the group, or fails. */
export interface Group extends Running {
  /**
   * Replaces the list of members. New members must be running, and a removed name cannot be added again. Any member may
   * call it, one change at a time.
   * @throws {OutcomeUnknownError} it is safe to call it again.
   */
  changeMembers(members: readonly string[]): Promise<void>
}

export interface GroupCalls {
  readonly part: Group & Part
  submit(
    command: unknown,
    options: {
      readonly id?: string | undefined
      readonly signal: AbortSignal | undefined
      readonly isRepeatable: boolean
    },
  ): Promise<unknown>
  /** The local replica while the member runs. */
  replica(): Replica | undefined
  /** The heap limit, once the member has opened. */
  heapBytes(): number
  /** @param select must copy what it returns, and may be called again. */
  read<Seen>(
    consistency: 'linearizable' | 'eventual',
    signal: AbortSignal | undefined,
    select: (replica: Replica) => Seen,
  ): Promise<Seen>
}

const loadMember = lazyModule(() => import('./member/member.ts'))
const encoder = new TextEncoder()

export function createGroup(node: HoldfastNode, definition: Definition): GroupCalls {
  const { subject, protocol } = definition
  const lifecycle = new MemberLifecycle(node, definition)
  const commands = lifecycle.calls<string, string>(async () => {
    const member = await lifecycle.open()
    await member.requireWritable()
    return member.append
  })
  const reads = (isLinearizable: boolean) =>
    lifecycle.calls<(replica: Replica) => unknown, () => unknown>(async () => {
      const member = await lifecycle.open()
      const reason = isLinearizable ? undefined : member.whyNoReplica()
      if (reason !== undefined) throw reason
      return async (items) => {
        if (isLinearizable) await member.barrier()
        // The replica moves on while the others confirm it, so it is read first.
        const results = items.map((select) => capture(() => select(member.replica)))
        if (isLinearizable) await member.confirm()
        return results
      }
    })
  const readers = { linearizable: reads(true), eventual: reads(false) }
  const changes = lifecycle.calls<readonly string[], void>(async (next = []) => {
    const member = await lifecycle.open()
    await member.requireNewMembers(next)
    return async ([members = []]) => [await member.changeMembers(members)]
  })
  return {
    async submit(command, { id, signal, isRepeatable }) {
      requireDepth(`a command of ${subject}`, command)
      const json = exactJson(`a command of ${subject}`, command)
      const item = id === undefined ? `[${json}]` : `[${json},${JSON.stringify(id)}]`
      const sizeBytes = encoder.encode(item).length + 1
      const bytesMax = entryBytesMax[protocol.protocol]
      requireInteger(`the size in bytes of a command of ${subject}`, sizeBytes, 1, bytesMax)
      const effect = isRepeatable ? 'repeatable' : 'once'
      return unwrapResult(subject, JSON.parse(await commands({ item, sizeBytes, effect, signal })))
    },
    replica: () => lifecycle.running()?.replica,
    heapBytes: () => lifecycle.heapBytes,
    async read<Seen>(
      consistency: keyof typeof readers,
      signal: AbortSignal | undefined,
      select: (replica: Replica) => Seen,
    ) {
      const member = lifecycle.running()
      const mayReadLocally = consistency === 'eventual' && !signal?.aborted
      if (mayReadLocally && member !== undefined && member.whyNoReplica() === undefined)
        return select(member.replica)
      const result = await readers[consistency]({
        item: select,
        sizeBytes: 0,
        effect: 'none',
        signal,
      })
      return result() as Seen
    },
    part: {
      async changeMembers(members) {
        requireMembers(members)
        await changes({
          item: members.toSorted(),
          // This keeps every change in a batch of its own.
          sizeBytes: Infinity,
          effect: 'repeatable',
          signal: undefined,
        })
      },
      signal: lifecycle.stopController.signal,
      start: async () => void (await lifecycle.open()),
      stop: (options) => lifecycle.stop(options),
      [Symbol.asyncDispose]: () => lifecycle.stop(),
    },
  }
}

/** Runs `work` now. @returns a function that returns its result or throws its error. */
function capture(work: () => unknown): () => unknown {
  try {
    const result = work()
    return () => result
  } catch (error) {
    return () => {
      throw error
    }
  }
}

function unwrapResult(subject: string, result: CommandResult): unknown {
  if (result[0] === 'done') return result[1]
  if (result[0] === 'refused') throw markCrossed(refuse(result[1], result[2]))
  if (result[0] === 'reused')
    throw new KeyReusedError(`${subject} has already run this id with another command`)
  if (result[0] === 'forgotten') {
    throw new OutcomeUnknownError(
      `${subject} has run this id, and no longer has its result, which was too large to keep`,
      {
        details: { applied: true },
      },
    )
  }
  throw new OutcomeUnknownError(
    `apply of ${subject} failed, and what it had changed stays: ${result[1]}`,
    { details: { applied: true, failed: true } },
  )
}

/** The life cycle of the member: opened once, or again after a failure to open; drained and closed once. */
class MemberLifecycle {
  readonly stopController = sharedAbortController()
  heapBytes = Number.POSITIVE_INFINITY
  private readonly node: HoldfastNode
  private readonly definition: Definition
  private readonly queues: Pick<PendingCalls<never, never>, 'settled' | 'rejectAll'>[] = []
  private member: Member | undefined
  private readonly opened = openOnce(() => this.begin())
  private ending: { readonly reason: Error; readonly done: Promise<void> } | undefined

  constructor(node: HoldfastNode, definition: Definition) {
    this.node = node
    this.definition = definition
  }

  calls<Item, Result>(
    prepare: PendingCallsOptions<Item, Result>['prepare'],
  ): (call: Call<Item>) => Promise<Result> {
    const { subject } = this.definition
    const { timeoutMs, protocol } = this.definition.protocol
    const batchBytesMax = entryBytesMax[protocol]
    const queue = new PendingCalls<Item, Result>(this.node.runtime, {
      subject,
      timeoutMs,
      batchBytesMax,
      prepare,
    })
    this.queues.push(queue)
    return (call) => (this.ending ? Promise.reject(this.ending.reason) : queue.add(call))
  }

  running(): Member | undefined {
    return this.ending ? undefined : this.member
  }

  async open(): Promise<Member> {
    if (this.ending && !this.opened.attempt) throw this.ending.reason
    return this.opened()
  }

  async stop(options?: StopOptions): Promise<void> {
    await this.end(new ClosedError(`${this.definition.subject} was stopped`), drainMsOf(options))
  }

  private async begin(): Promise<Member> {
    const { openMember } = await loadMember()
    const { name, protocol } = this.definition
    this.heapBytes = (await this.node.runtime.heapLimitBytes?.()) ?? this.heapBytes
    this.member = await openMember(this.node, this.definition)
    void this.member.stopped.then((reason) => {
      if (reason instanceof ClosedError) {
        // A member that has removed itself still waits for the answer to that.
        return this.end(reason, protocol.timeoutMs)
      }
      this.node.observer.event('consensusMemberFailed', { name, ...errorFields(reason) })
      return this.end(reason, 0)
    })
    return this.member
  }

  private end(reason: Error, drainMs: number): Promise<void> {
    this.ending ??= { reason, done: this.close(reason, drainMs) }
    return this.ending.done
  }

  private async close(reason: Error, drainMs: number): Promise<void> {
    const settled = Promise.all(this.queues.map((queue) => queue.settled()))
    await settledWithin(this.node.runtime.timers, this.opened.attempt ? drainMs : 0, settled)
    for (const queue of this.queues) queue.rejectAll(reason)
    const member = await this.opened.settled()
    await member?.close()
    this.stopController.abort(reason)
  }
}
