/**
 * The snapshot as a part of a node: hosts the machine, and turns its events into answers and deadlines.
 *
 * `createSnapshotPart` checks the arguments, `createHostPart` runs the requests and the lifecycle, and `wrapCallbacks` keeps
 * the errors of the user's functions away from the machine. A request has a number, under which it waits in `pending` for
 * the machine's `done` event. A `take` that fails has changed nothing, but a `restore` may have reset some members.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import {
  CancelledError,
  ConfigurationError,
  DeadlineExceededError,
  isHoldfastError,
  LimitExceededError,
  OutcomeUnknownError,
} from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireObject,
  requireOneOf,
  requireOptions,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part, Running, Waiting } from '../../../core/ports/node.ts'
import { hostMachine, type MachineHost } from '../../../core/primitives/peers/machine-host.ts'
import type {
  Application,
  GlobalSnapshot,
  SnapshotEvent,
  SnapshotMessage,
} from '../../../core/protocols/chandy-lamport/messages.ts'
import {
  SnapshotMachine,
  type UnconfirmedMember,
} from '../../../core/protocols/chandy-lamport/snapshot-machine.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { parseValue } from '../../../core/values/json/text.ts'
import { type Cut, encodeMessage, encodeState, toCut, toGlobalSnapshot } from './cut.ts'

const requestNames = optionNames<Parameters<DistributedSnapshot<unknown>['take']>[0]>({
  timeoutMs: true,
  signal: true,
})

/** The three functions are synchronous: a snapshot may be recorded at any `await`. */
export interface DistributedSnapshotOptions<State, Message> {
  /** The names of 1 to 64 processes, including this one. All members need the same list. */
  readonly members: readonly string[]
  /** Returns this process's state. It is copied at once. */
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
type PendingRequests = Map<number, (cut: GlobalSnapshot) => void>

const requestsMax = 16
/** How often shutdown checks whether all messages have been delivered. */
const drainEveryMs = 10
/** How long it waits for a member that has never answered, and may have started just now. */
const registryLagMs = 2_000

export function createSnapshotPart<State, Message>(
  node: HoldfastNode,
  name: string,
  options: DistributedSnapshotOptions<State, Message>,
): DistributedSnapshot<State, Message> & Part {
  const { process: self, incarnation } = node.runtime.identity
  const members = [...options.members]
  const others = members.filter((member) => member !== self)
  const application = wrapCallbacks(node, name, options, () => part.signal.aborted)
  const machine = new SnapshotMachine({ self, incarnation, members, application })
  const { request, restores, flushSoon, ...part } = createHostPart(node, name, machine)
  return {
    ...part,
    role: 'worker',
    send(to, message) {
      requireOneOf('to', to, others)
      part.signal.throwIfAborted()
      if (!machine.send(to, encodeMessage(message))) {
        throw new LimitExceededError(
          `too many messages of "${name}" wait for ${to}; this one was not sent`,
        )
      }
      flushSoon()
    },
    async take(callOptions) {
      requireObject('options of take', callOptions, ['timeoutMs'])
      checkOptionNames(node, `take() of the snapshot "${name}"`, callOptions, requestNames)
      return toCut(await request(undefined, callOptions.timeoutMs, callOptions.signal))
    },
    async restore(cut, callOptions) {
      requireOptions('options of restore', callOptions)
      checkOptionNames(node, `restore() of the snapshot "${name}"`, callOptions, requestNames)
      const { timeoutMs = 30_000, signal } = callOptions ?? {}
      const snapshot = toGlobalSnapshot(cut, members)
      if (options.restore === undefined) {
        throw new ConfigurationError(
          `the snapshot "${name}" has no option restore; expected a function`,
        )
      }
      await restores.run(() => request(snapshot, timeoutMs, signal))
    },
  }
}

function createHostPart(node: HoldfastNode, name: string, machine: SnapshotMachine) {
  const { clock, timers } = node.runtime
  const restores = trackCalls(node, `the snapshot "${name}"`)
  /** The end of the drain period, which `close` shares with `drain`. */
  let drainedAtMs = 0
  const pending: PendingRequests = new Map()
  const host = openOnce(() => open(node, name, machine, pending))
  const lifecycle = createLifecycle(`the snapshot "${name}"`, {
    drain(drainMs) {
      drainedAtMs = clock.monotonicMs() + drainMs
      return restores.drain(drainMs)
    },
    async close() {
      const running = await host.settled()
      if (running !== undefined) await drain(node, running, drainedAtMs - clock.monotonicMs())
      for (const [member, messages] of machine.undelivered())
        node.observer.event('snapshotMessagesDropped', { name, member, messages })
    },
  })
  let requests = 0
  let isFlushDue = false

  async function opened(): Promise<Host> {
    lifecycle.stopping.throwIfAborted()
    return host()
  }

  function flush(): void {
    isFlushDue = false
    host.current?.run((_, nowMs) => machine.tick(nowMs))
  }

  /** Takes a cut, or restores the given one. */
  async function request(cut: GlobalSnapshot | undefined, timeoutMs: number, signal?: AbortSignal) {
    requireInteger('timeoutMs', timeoutMs, 1, 3_600_000)
    const subject = `the ${cut ? 'restore' : 'snapshot'} of "${name}"`
    const endMs = clock.monotonicMs() + timeoutMs
    const { run } = await limitCall(
      node.runtime,
      { subject, signal, timeoutMs, outcome: 'not-applied' },
      opened,
    )
    const stopSignal = anySignal(signal ? [signal, lifecycle.signal] : [lifecycle.signal])
    const cancelled = () =>
      new CancelledError(`${subject} was cancelled`, { cause: stopSignal.reason })
    if (stopSignal.aborted) throw cancelled()
    if (pending.size >= requestsMax)
      throw new LimitExceededError(`${subject} was refused: ${requestsMax} are in progress`)
    requests += 1
    const number = requests
    const done = notifier(timers)
    let result: GlobalSnapshot | undefined
    pending.set(number, (snapshot) => {
      result = snapshot
      done.notify()
    })
    run((_, nowMs) => (cut ? machine.restore(nowMs, number, cut) : machine.snapshot(nowMs, number)))
    await done.wait({ timeoutMs: Math.max(1, endMs - clock.monotonicMs()), signal: stopSignal })
    pending.delete(number)
    if (result !== undefined) return result
    const missing = `${subject} has no answer from ${machine.abandon(number).join(', ')}`
    if (stopSignal.aborted) throw cut ? new OutcomeUnknownError(missing) : cancelled()
    throw new DeadlineExceededError(
      cut ? 'unknown' : 'not-applied',
      `${missing} after ${timeoutMs} ms`,
    )
  }

  return {
    request,
    /** A restore that a stop cuts off leaves only some members reset. */
    restores,
    /** Batches the messages of one tick. */
    flushSoon(): void {
      if (!isFlushDue) timers.defer(flush)
      isFlushDue = true
    },
    ...lifecycle.running,
    start: async (): Promise<void> => void (await opened()),
  }
}

/** Waits for the members that have not confirmed all messages and may still be running, and then closes the host. */
async function drain(node: HoldfastNode, host: Host, drainMs: number): Promise<void> {
  const { clock, timers } = node.runtime
  const { machine, peers } = host
  const beganMs = clock.monotonicMs()
  const waitedMs = (): number => clock.monotonicMs() - beganMs
  const isAwaited = ({ member, hasResponded }: UnconfirmedMember): boolean =>
    peers.current().some(({ process }) => process === member) ||
    (!hasResponded && waitedMs() < registryLagMs)
  host.run((_, nowMs) => machine.tick(nowMs))
  while (waitedMs() < drainMs && machine.unconfirmed().some(isAwaited))
    await sleep(timers, drainEveryMs)
  await host.close()
}

function open(
  node: HoldfastNode,
  name: string,
  machine: SnapshotMachine,
  pending: PendingRequests,
): Promise<Host> {
  return hostMachine<SnapshotMachine, SnapshotMessage, SnapshotEvent>(node, {
    kind: 'snapshot',
    name,
    transport: 'streams',
    addressing: 'process',
    create: () => machine,
    event(event) {
      if (event.kind === 'done') pending.get(event.number)?.(event.cut)
      else node.observer.event('snapshotChannelBroken', { name, member: event.member })
    },
  })
}

function wrapCallbacks<State, Message>(
  node: HoldfastNode,
  name: string,
  { record, receive, restore }: DistributedSnapshotOptions<State, Message>,
  isStopping: () => boolean,
): Application {
  /** @returns `undefined` if it failed. */
  function tryCallback<Result>(callback: string, work: () => Result): Result | undefined {
    try {
      return work()
    } catch (error) {
      reportFailure(callback, error)
      return undefined
    }
  }
  function reportFailure(callback: string, error: unknown): void {
    if (isStopping() && isHoldfastError(error) && error.code === 'closed') return
    node.observer.event('snapshotCallbackFailed', { name, callback, ...errorFields(error) })
  }
  function reportRejection<Result>(callback: string, result: Result): Result {
    catchRejection(result, (error) => reportFailure(callback, error))
    return result
  }
  function restoreState(state: string): boolean {
    reportRejection('restore', restore?.(parseValue(state) as State))
    return restore !== undefined
  }
  // A member that stops still receives, but cannot send. So its state may be half changed, and is part of no cut.
  return {
    record: () =>
      isStopping()
        ? undefined
        : tryCallback('record', () => encodeState(reportRejection('record', record()))),
    receive: (text, from) =>
      tryCallback('receive', () =>
        reportRejection('receive', receive(parseValue(text) as Message, from)),
      ),
    restore: (state) => !isStopping() && tryCallback('restore', () => restoreState(state)) === true,
  }
}
