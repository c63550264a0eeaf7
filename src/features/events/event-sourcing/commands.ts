/**
 * Runs the writes of an aggregate: commands and erasures. Those of one process on one key go one after the other, and one that
 * loses against another process is tried again.
 */
import {
  CancelledError,
  InvalidArgumentError,
  isRefusal,
  OutcomeUnknownError,
  type Refusal,
} from '../../../core/errors/errors.ts'
import { shownType } from '../../../core/options/arguments.ts'
import type { HoldfastNode, Waiting } from '../../../core/ports/node.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import type { RunningCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { abortedWaitError } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { createWriteQueue } from '../../stores/sessions/write-queue.ts'
import { eraseKey, unknownErasure } from './erasure.ts'
import type { Command, EventMetadata, EventStore } from './event-store.ts'
import { fold, type Replayer } from './replay.ts'

export type Decided<State> =
  /** `position` is for `wait` of a projection. A repeat gets the position of the first time, and the newest state and revision. */
  | {
      readonly status: 'committed'
      readonly state: State
      readonly revision: number
      readonly position: string
    }
  /** After a refusal, or if `revision` is not the `expectedRevision`. */
  | { readonly status: 'rolled-back'; readonly reason: string; readonly revision: number }

export type Decide<State, Event> = (state: State) => readonly Event[] | Refusal

export interface CommandOptions extends Waiting {
  /** The idempotency key, 1 to 200 characters. Default: a new id for each call. */
  readonly id?: string | undefined
  /** Rolls the command back unless the key is at this revision. 0 is a key without commands. Default: any revision. */
  readonly expectedRevision?: number | undefined
  /** Stored with the events, such as the user or a correlation id. At most 30 texts, with 8_000 characters in total. */
  readonly metadata?: Readonly<Record<string, string | undefined>> | undefined
}

export interface CheckedCommand<State, Event> {
  readonly key: string
  readonly decide: Decide<State, Event>
  readonly id: string
  /** The caller has given the id, and may repeat it. */
  readonly hasOwnId: boolean
  readonly expectedRevision: number | undefined
  readonly metadata: EventMetadata | undefined
  readonly signal: AbortSignal | undefined
}

export interface WriterParts<State, Event> {
  readonly store: EventStore<Event>
  readonly replay: Replayer<State>
  readonly apply: (state: State, event: Event) => State
  readonly calls: RunningCalls
  /** Awaited before each attempt. */
  ready(): Promise<unknown>
  /** Awaited before a command is appended. It throws to reject it. */
  check(command: Command): Promise<unknown>
}

export interface Writer<State, Event> {
  run(command: CheckedCommand<State, Event>): Promise<Decided<State>>
  erase(key: string, signal: AbortSignal | undefined): Promise<{ readonly position: string }>
}

const eventsMax = 1_000

export function createWriter<State, Event>(
  node: HoldfastNode,
  { store, replay, apply, calls, ready, check }: WriterParts<State, Event>,
): Writer<State, Event> {
  const { runtime, observer } = node
  const subject = `the aggregate "${store.name}"`
  const serialize = createWriteQueue(runtime, `a key of ${subject}`)

  function write<Result>(
    method: string,
    key: string,
    signal: AbortSignal | undefined,
    attempt: () => Promise<Result | 'conflict'>,
  ): Promise<Result> {
    const limit = { subject: `${method}() of ${subject}`, signal, outcome: 'not-applied' } as const
    return limitCall(runtime, limit, () =>
      calls.run(() => serialize(key, () => ready().then(attempt))),
    )
  }

  async function attempt(
    { key, decide, id, hasOwnId, expectedRevision, metadata, signal }: CheckedCommand<State, Event>,
    progress: { mayBeStored: boolean },
  ): Promise<Decided<State> | 'conflict'> {
    const { repeated, ...current } = await replay(key, id)
    if (repeated) return { status: 'committed', ...current, position: repeated }
    if (signal?.aborted) throw abortedWaitError(signal)
    if (expectedRevision !== undefined && expectedRevision !== current.revision) {
      const reason = `the revision is ${current.revision}; expected ${expectedRevision}`
      return { status: 'rolled-back', reason, revision: current.revision }
    }
    const decided = callDecide(decide, current.state)
    if (isRefusal(decided)) {
      return { status: 'rolled-back', reason: decided.message, revision: current.revision }
    }
    // A command without events is stored only if it has the caller's id, which a repeat must find.
    if (decided.length === 0 && !hasOwnId) {
      return { status: 'committed', ...current, position: (await store.lastOf(key)).seq }
    }
    const revision = current.revision + 1
    const events = await store.encode(key, revision, decided, metadata)
    const command = { key, revision, id, events }
    // Apply the decoded events before appending them, because an event that cannot be applied would block its key forever.
    const state = fold(apply, current.state, await store.decode(command))
    await check(command)
    if (signal?.aborted)
      throw new CancelledError('aborted before the append', { cause: signal.reason })
    progress.mayBeStored = true
    const position = await store.append(command)
    if (position !== undefined) return { status: 'committed', state, revision, position }
    progress.mayBeStored = false
    observer.count('aggregateConflicts', { aggregate: store.name })
    return 'conflict'
  }

  return {
    async run(command) {
      const { key, id, signal } = command
      const progress = { mayBeStored: false }
      try {
        return await write('run', key, signal, () => attempt(command, progress))
      } catch (cause) {
        if (!signal?.aborted || !progress.mayBeStored) throw cause
        const message = `run() of ${subject} was aborted during its append; run it again with the id "${id}"`
        throw new OutcomeUnknownError(message, { cause, details: { id } })
      }
    },
    async erase(key, signal) {
      for (const check of store.erasureChecks) check()
      let hasBegun = false
      function beforeWrite(): void {
        if (signal?.aborted) throw abortedWaitError(signal)
        hasBegun = true
      }
      try {
        return await write('erase', key, signal, () => eraseKey(node, store, key, beforeWrite))
      } catch (cause) {
        throw hasBegun && signal?.aborted ? unknownErasure(store, cause) : cause
      }
    },
  }
}

function callDecide<State, Event>(
  decide: Decide<State, Event>,
  state: State,
): readonly Event[] | Refusal {
  try {
    const events = decide(state)
    if (isRefusal(events) || (Array.isArray(events) && events.length <= eventsMax)) return events
    catchRejection(events, () => {}) // the caller gets the error below
    throw new InvalidArgumentError(
      `decide returned ${shownType(events)}; expected a list of at most ${eventsMax} events or a refusal, and no promise`,
    )
  } catch (error) {
    if (isRefusal(error)) return error
    throw error
  }
}
