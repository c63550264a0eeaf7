/**
 * The snapshot as a part of a node: hosts the machine, and turns its events into answers and deadlines.
 */

import { errorFields } from '../../errors/describe-error.ts'
import {
  CancelledError,
  ConfigurationError,
  DeadlineExceededError,
  isHoldfastError,
  LimitExceededError,
  OutcomeUnknownError,
} from '../../errors.ts'
import {
  requireInteger,
  requireObject,
  requireOneOf,
  requireOptions,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Part, Running, Waiting } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { hostMachine, type MachineHost } from '../../primitives/peers/machine-host.ts'
import type {
  Application,
  GlobalSnapshot,
  SnapshotEvent,
  SnapshotMessage,
} from '../../protocols/chandy-lamport/messages.ts'
import {
  SnapshotMachine,
  type Unconfirmed,
} from '../../protocols/chandy-lamport/snapshot-machine.ts'
import { catchRejection } from '../../runtime/lifecycle/guarded-call.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { notifier } from '../../runtime/notifier.ts'
import { sleep } from '../../runtime/sleep.ts'
import { type Cut, cutOf, messageText, snapshotOf, stateText } from './cut.ts'

const requestNames = optionNames<Parameters<DistributedSnapshot<unknown>['take']>[0]>({
  timeoutMs: true,
  signal: true,
})

/** The three functions are synchronous: a snapshot may be recorded at any `await`. */
export interface DistributedSnapshotOptions<State, Message> {
  /** The names of 1 to 64 processes, including this one. All members need the same list. */
  readonly members: readonly string[]
  /** Returns this process's state as JSON. It is copied at once. */
  readonly record: () => State
  /** Applies a message to the state. It may call `send`. */
  readonly receive: (message: Message, from: string) => void
  /** Replaces the state with a recorded one. It must not call `send`. */
  readonly restore?: (state: State) => void
}

/** `stop` waits for at most `drainMs` until the registered members have what was sent. */
export interface DistributedSnapshot<State, Message = unknown> extends Running {
  /**
   * Sends JSON to another member. Call it first, then change your state, with no `await` between.
   * @throws {LimitExceededError} 10_000 messages or 16 million characters wait for that member.
   */
  send(to: string, message: Message): void
  /**
   * Records a consistent cut. `timeoutMs` is 1 to 3_600_000.
   * @throws {DeadlineExceededError} `not-applied`; the message names the members that did not answer.
   */
  take(options: { readonly timeoutMs: number } & Waiting): Promise<Cut<State, Message>>
  /**
   * Resets every member to the cut, and delivers the messages that were in flight. Later messages are dropped.
   * @param options `timeoutMs` is 30_000 by default.
   * @throws {DeadlineExceededError} `unknown`: some members may have been reset. No cut completes until you repeat the
   * call.
   */
  restore(
    cut: Cut<State, Message>,
    options?: { readonly timeoutMs?: number } & Waiting,
  ): Promise<void>
}

type Host = MachineHost<SnapshotMachine, SnapshotMessage>
type Answers = Map<number, (cut: GlobalSnapshot) => void>

const requestsMax = 16
/** How often shutdown checks whether all messages have been delivered. */
const drainEveryMs = 10
/** How long it waits for a member that has never answered, and may have started just now. */
const registryLagMs = 2_000

export function snapshotPart<State, Message>(
  node: HoldfastNode,
  name: string,
  options: DistributedSnapshotOptions<State, Message>,
): DistributedSnapshot<State, Message> & Part {
  const { process: self, incarnation } = node.runtime.identity
  const members = [...options.members]
  const others = members.filter((member) => member !== self)
  const application = applicationOf(node, name, options, () => part.signal.aborted)
  const machine = new SnapshotMachine({ self, incarnation, members, application })
  const { request, flushSoon, ...part } = hosting(node, name, machine)
  return {
    ...part,
    role: 'worker',
    send(to, message) {
      requireOneOf('to', to, others)
      part.signal.throwIfAborted()
      if (!machine.send(to, messageText(node, message))) {
        throw new LimitExceededError(
          `too many messages of "${name}" wait for ${to}; this one was not sent`,
        )
      }
      flushSoon()
    },
    async take(given) {
      requireObject('options of take', given)
      checkOptionNames(node, `take() of the snapshot "${name}"`, given, requestNames)
      return cutOf(await request(undefined, given.timeoutMs, given.signal))
    },
    async restore(cut, given) {
      requireOptions('options of restore', given)
      checkOptionNames(node, `restore() of the snapshot "${name}"`, given, requestNames)
      const { timeoutMs = 30_000, signal } = given ?? {}
      const snapshot = snapshotOf(node, cut, members)
      if (options.restore === undefined) {
        throw new ConfigurationError(
          `the snapshot "${name}" has no option restore; expected a function`,
        )
      }
      await request(snapshot, timeoutMs, signal)
    },
  }
}

function hosting(node: HoldfastNode, name: string, machine: SnapshotMachine) {
  const { timers } = node.runtime
  const answers: Answers = new Map()
  const host = openOnce(() => open(node, name, machine, answers))
  const lifecycle = createLifecycle(`the snapshot "${name}"`, {
    async close(_, drainMs) {
      const begun = await host.settled()
      if (begun !== undefined) await drain(node, begun, drainMs)
      for (const [member, messages] of machine.undelivered())
        node.observer.event('snapshotMessagesDropped', { name, member, messages })
    },
  })
  let requests = 0
  let isFlushDue = false

  async function opened(): Promise<Host> {
    lifecycle.signal.throwIfAborted()
    return host()
  }

  function flush(): void {
    isFlushDue = false
    host.current?.run((_, nowMs) => machine.tick(nowMs))
  }

  /** Takes a cut, or restores the given one. */
  async function request(cut: GlobalSnapshot | undefined, timeoutMs: number, signal?: AbortSignal) {
    requireInteger('timeoutMs', timeoutMs, 1, 3_600_000)
    const { run } = await opened()
    const subject = `the ${cut ? 'restore' : 'snapshot'} of "${name}"`
    const ends = AbortSignal.any(signal ? [signal, lifecycle.signal] : [lifecycle.signal])
    const cancelled = () => new CancelledError(`${subject} was cancelled`, { cause: ends.reason })
    if (ends.aborted) throw cancelled()
    if (answers.size >= requestsMax)
      throw new LimitExceededError(`${subject} was refused: ${requestsMax} are in progress`)
    const number = ++requests
    const done = notifier(timers)
    let answer: GlobalSnapshot | undefined
    answers.set(number, (given) => {
      answer = given
      done.notify()
    })
    run((_, nowMs) => (cut ? machine.restore(nowMs, number, cut) : machine.snapshot(nowMs, number)))
    await done.wait({ timeoutMs, signal: ends })
    answers.delete(number)
    if (answer !== undefined) return answer
    const missing = `${subject} has no answer from ${machine.abandon(number).join(', ')}`
    if (ends.aborted) throw cut ? new OutcomeUnknownError(missing) : cancelled()
    throw new DeadlineExceededError(
      cut ? 'unknown' : 'not-applied',
      `${missing} after ${timeoutMs} ms`,
    )
  }

  return {
    request,
    /** Batches the messages of one tick. */
    flushSoon(): void {
      if (!isFlushDue) timers.defer(flush)
      isFlushDue = true
    },
    ...lifecycle.running,
    start: async (): Promise<void> => void (await opened()),
  }
}

async function drain(node: HoldfastNode, host: Host, drainMs: number): Promise<void> {
  const { clock, timers } = node.runtime
  const { machine, peers } = host
  const beganMs = clock.monotonicMs()
  const waitedMs = (): number => clock.monotonicMs() - beganMs
  const isAwaited = ({ member, hasAnswered }: Unconfirmed): boolean =>
    peers.current().some(({ process }) => process === member) ||
    (!hasAnswered && waitedMs() < registryLagMs)
  host.run((_, nowMs) => machine.tick(nowMs))
  while (waitedMs() < drainMs && machine.unconfirmed().some(isAwaited))
    await sleep(timers, drainEveryMs)
  await host.close()
}

function open(
  node: HoldfastNode,
  name: string,
  machine: SnapshotMachine,
  answers: Answers,
): Promise<Host> {
  return hostMachine<SnapshotMachine, SnapshotMessage, SnapshotEvent>(node, {
    ...{ kind: 'snapshot', name, transport: 'streams', addressing: 'process' },
    create: () => machine,
    event(event) {
      if (event.kind === 'done') answers.get(event.number)?.(event.cut)
      else node.observer.event('snapshotChannelBroken', { name, member: event.member })
    },
  })
}

function applicationOf<State, Message>(
  node: HoldfastNode,
  name: string,
  { record, receive, restore }: DistributedSnapshotOptions<State, Message>,
  isStopping: () => boolean,
): Application {
  /** @returns `undefined` if it failed. */
  function guarded<Result>(callback: string, work: () => Result): Result | undefined {
    try {
      return work()
    } catch (error) {
      failed(callback, error)
      return undefined
    }
  }
  function failed(callback: string, error: unknown): void {
    if (isStopping() && isHoldfastError(error) && error.code === 'closed') return
    node.observer.event('snapshotCallbackFailed', { name, callback, ...errorFields(error) })
  }
  function watched<Result>(callback: string, result: Result): Result {
    catchRejection(result, (error) => failed(callback, error))
    return result
  }
  function restored(state: string): boolean {
    watched('restore', restore?.(JSON.parse(state)))
    return restore !== undefined
  }
  // A member that stops still receives, but cannot send. So its state may be half changed, and is part of no cut.
  return {
    record: () =>
      isStopping()
        ? undefined
        : guarded('record', () => stateText(node, watched('record', record()))),
    receive: (text, from) =>
      guarded('receive', () => watched('receive', receive(JSON.parse(text), from))),
    restore: (state) => !isStopping() && guarded('restore', () => restored(state)) === true,
  }
}
